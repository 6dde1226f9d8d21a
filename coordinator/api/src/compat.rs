//! Items of released versions, kept so that programs which name them still compile.

pub mod in_api {
    #[deprecated(since = "0.3.0", note = "use `api::auth`")]
    pub mod doors {
        #[deprecated(since = "0.3.0", note = "use `AuthLayer`")]
        pub use crate::auth::AuthLayer as Doors;
        #[deprecated(since = "0.3.0", note = "use `AuthService`")]
        pub use crate::auth::AuthService as Door;
        #[deprecated(since = "0.3.0", note = "use `Authenticator`")]
        pub use crate::auth::Authenticator as Porter;
        pub use crate::auth::*;
    }
}
