//! Items of released versions, kept so that programs which name them still compile.

// Paths that moved or were renamed.
// Each module `in_…` is re-exported by the module that it is named after.

pub mod in_root {
    #[deprecated(since = "0.3.0", note = "use `BearerToken`")]
    pub use crate::BearerToken as ShownToken;
    #[deprecated(since = "0.3.0", note = "use `bearer_token`")]
    pub use crate::bearer_token as shown_token;
}

pub mod in_port {
    #[deprecated(since = "0.3.0", note = "use `TlsInterceptor`")]
    pub use crate::port::TlsInterceptor as Door;
    #[deprecated(since = "0.3.0", note = "use `tls_interceptor`")]
    pub use crate::port::tls_interceptor as door;
}
