"""Third-party engines, catalogs and stores, each in its own process."""
