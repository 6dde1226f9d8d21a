# The manual's site: integration-tests/python/run docs [serve]
site_name: Stevedore
site_dir: target/site
strict: true
hooks: [docs/site/hooks.py]
exclude_docs: |
  *.py
  __pycache__/
extra_css: [site/style.css]

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  font: false # Web fonts would come from another host.
  logo: images/logo.svg
  favicon: images/logo.svg
  features: [content.code.copy, navigation.footer, navigation.indexes, navigation.sections, navigation.tabs, search.highlight]
  palette:
    - { media: "(prefers-color-scheme: light)", scheme: default, primary: white }
    - { media: "(prefers-color-scheme: dark)", scheme: slate, primary: black }

plugins:
  - search:
      # Also finds `pipe_files` in `system.pipe_files`, and a function before its arguments.
      separator: '[\s\-.,()=]+'

markdown_extensions:
  - admonition
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }

nav:
  - First steps:
      - README.md
      - Overview: about.md
      - install.md
      - first-feed.md
      - python-tutorial.md
      - SQL quickstart: quickstart.md
      - guide/console.md
      - how-to/when-to-use.md
      - zh/quickstart.md
  - Guides:
      - how-to/README.md
      - how-to/sample-files.md
      - Load files:
          - From object storage: how-to/load-from-object-storage.md
          - Exports and logs: how-to/load-by-producer.md
          - Into a managed catalog: how-to/connect-to-a-catalog.md
      - Run a feed:
          - how-to/production-feed.md
          - how-to/scheduled-loads.md
          - Upserts and change files: how-to/upsert.md
          - how-to/history-of-a-key.md
          - how-to/deploy-from-git.md
          - how-to/deploy-example.md
      - Change a live table:
          - how-to/backfill.md
          - how-to/repartition.md
          - guide/rebuilt-tables.md
          - how-to/erase-a-person.md
      - Correct data:
          - how-to/correct-data.md
          - how-to/troubleshooting.md
      - Connect tools:
          - Airflow and cron: how-to/airflow-and-cron.md
          - dbt: how-to/dbt.md
          - how-to/other-engines.md
          - Snowflake, Athena and Databricks: how-to/snowflake-athena-databricks.md
      - Migrate:
          - From Snowpipe or Databend: guide/migrate.md
          - guide/porting.md
          - guide/from-duckdb.md
  - Concepts:
      - concepts.md
      - guide/load-history.md
      - guide/file-states.md
      - guide/load-rules.md
      - guide/keyed-tables.md
      - guide/deliveries.md
      - Problems and warnings: guide/problems.md
      - glossary.md
  - Reference:
      - guide/README.md
      - Loading:
          - guide/connections.md
          - guide/sftp.md
          - guide/stages.md
          - guide/copy-into.md
          - guide/parallelism.md
          - guide/schema-evolution.md
          - guide/contracts.md
          - guide/corrections.md
          - guide/pipes.md
          - guide/pipe-status.md
          - guide/pipe-reload.md
          - guide/event-sources.md
          - guide/alerts.md
          - guide/external-catalogs.md
          - guide/unload.md
      - Formats:
          - guide/file-formats.md
          - guide/csv.md
          - guide/json.md
          - guide/nested-json.md
          - guide/change-files.md
          - guide/xml.md
          - guide/excel.md
          - guide/compression.md
          - guide/value-formats.md
      - SQL:
          - guide/tables.md
          - guide/dml.md
          - guide/transactions.md
          - guide/maintenance.md
          - guide/followers.md
          - guide/data-types.md
          - guide/queries-and-preview.md
          - guide/query-files.md
          - guide/functions.md
          - guide/views.md
          - guide/definitions.md
          - guide/streams.md
          - guide/tasks.md
          - guide/procedures.md
          - guide/accounts.md
          - guide/settings.md
          - guide/system-tables.md
      - Clients:
          - guide/cli.md
          - guide/load.md
          - guide/laptop.md
          - guide/init.md
          - guide/apply.md
          - guide/fixes.md
          - guide/python.md
          - guide/clients.md
          - guide/from-databend.md
          - guide/jobs-and-flight-sql.md
          - guide/json-api.md
          - guide/iceberg-catalog.md
      - Look up:
          - reference/commands.md
          - reference/options.md
          - reference/system-columns.md
          - reference/python.md
          - guide/errors.md
      - guide/limits.md
      - changelog.md
  - Operations:
      - operator/README.md
      - Deploy:
          - operator/cluster.md
          - operator/kubernetes.md
          - operator/configuration.md
          - operator/warehouse.md
          - operator/sizing.md
      - Secure:
          - operator/security.md
          - operator/tls.md
          - operator/authentication.md
          - operator/sealing-key.md
          - security-policy.md
      - Maintain:
          - operator/monitoring.md
          - operator/backup.md
          - operator/upgrades.md
  - Internals:
      - architecture.md
      - speed.md
      - Coordinator:
          - crates/coordinator.md
          - crates/api.md
          - crates/console.md
          - crates/engine.md
          - crates/access.md
          - crates/scripts.md
          - crates/jobs.md
          - crates/pipes.md
          - crates/problems.md
          - crates/tables.md
          - crates/external-commits.md
          - crates/admin.md
          - crates/state.md
          - crates/raft.md
      - Worker:
          - crates/worker.md
          - crates/encode.md
          - crates/query.md
          - crates/keyed-tables.md
      - crates/iceberg.md
      - Development:
          - contributing.md
          - internals/code-layout.md
          - internals/how-to-add.md
          - internals/tests.md
          - internals/client-tests.md
          - internals/benchmarks.md
          - internals/fuzzing.md
