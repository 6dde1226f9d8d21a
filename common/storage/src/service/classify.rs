//! Decides what an error response means. The error code takes precedence, because many services use 400 for everything.

/// The services whose responses have meanings of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    /// An object store, a web server or a token service.
    General,
    ManagedIdentity,
    Catalog,
    Queue,
}

impl Service {
    /// For the requests that `object_store` builds. Only those for a managed identity have this header.
    pub(crate) fn of_request(headers: &http::HeaderMap) -> Self {
        if headers.contains_key("metadata") { Self::ManagedIdentity } else { Self::General }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// A rate limit rejected the request.
    Throttled,
    /// The service is overloaded or restarting. The request may have been applied.
    Unavailable,
    /// A single request failed. It may have been applied.
    Temporary,
    /// The credentials have expired.
    Expired,
    /// The credentials are wrong.
    Unauthenticated,
    /// The credentials lack a permission.
    Denied,
    NotFound,
    Conflict,
    /// A queue's message has expired, or was delivered again.
    StaleReceipt,
    /// A catalog cannot vend the credentials that were requested.
    CannotVend,
    Invalid,
}

impl Class {
    /// Whether the same request may succeed later.
    pub fn is_transient(self) -> bool {
        matches!(self, Self::Throttled | Self::Unavailable | Self::Temporary)
    }

    pub fn is_denial(self) -> bool {
        matches!(self, Self::Expired | Self::Unauthenticated | Self::Denied)
    }

    /// Whether the service rejected the request before it could have any effect.
    pub fn is_refusal(self) -> bool {
        self == Self::Throttled || self.is_denial()
    }
}

/// `codes` has the most specific code first. `text` is the service's own description.
pub(super) fn classify(service: Service, status: u16, codes: &[String], text: &str) -> Class {
    let by_status = of_status(service, status);
    let by_code = codes.iter().find_map(|code| of_code(code));
    match (status, by_code) {
        // After a server error the outcome is unknown, whichever inner failure it names.
        (500.., Some(Class::Throttled)) => Class::Unavailable,
        (500.., _) => by_status,
        (_, Some(class)) if class.is_transient() => class,
        _ if by_status.is_transient() => by_status,
        (401, Some(Class::Denied)) => by_status,
        _ => of_text(service, status, &text.to_lowercase()).or(by_code).unwrap_or(by_status),
    }
}

fn of_status(service: Service, status: u16) -> Class {
    match (service, status) {
        // Azure's endpoint is being updated.
        (Service::ManagedIdentity, 404) => Class::Temporary,
        (Service::ManagedIdentity, 410) | (_, 503) => Class::Unavailable,
        // Iceberg's REST specification: AuthenticationTimeoutResponse, and the 5XX responses of updateTable.
        (Service::Catalog, 419) => Class::Expired,
        (Service::Catalog, 500..) => Class::Temporary,
        (_, 401) => Class::Unauthenticated,
        (_, 403) => Class::Denied,
        (_, 404) => Class::NotFound,
        (_, 409) => Class::Conflict,
        (_, 429) => Class::Throttled,
        (_, 501 | 505) => Class::Invalid,
        (_, 408 | 425 | 500..) => Class::Temporary,
        _ => Class::Invalid,
    }
}

fn of_code(code: &str) -> Option<Class> {
    // AWS has most codes both with and without this suffix.
    Some(match code.trim_end_matches("Exception") {
        // AWS, including STS, Glue and S3 Tables: the standard retry mode of botocore.
        "Throttling" | "Throttled" | "RequestThrottled" | "TooManyRequests" | "SlowDown" => Class::Throttled,
        "RequestLimitExceeded" | "BandwidthLimitExceeded" | "PriorRequestNotComplete" => Class::Throttled,
        "RequestTimeout" | "InternalError" | "InternalFailure" | "InternalServer" => Class::Temporary,
        "ServiceUnavailable" => Class::Unavailable,
        "ExpiredToken" | "TokenRefreshRequired" => Class::Expired,
        "InvalidClientTokenId" | "UnrecognizedClient" | "InvalidSignature" => Class::Unauthenticated,
        "AccessDenied" => Class::Denied,
        // S3.
        "KMS.Throttling" => Class::Throttled,
        "ConditionalRequestConflict" | "OperationAborted" | "KMS.KMSInternal" => Class::Temporary,
        "InvalidAccessKeyId" | "SignatureDoesNotMatch" | "InvalidToken" => Class::Unauthenticated,
        // STS, the errors of AssumeRoleWithWebIdentity.
        "IDPCommunicationError" => Class::Temporary,
        // Glue, the errors of GetTable, CreateTable and UpdateTable.
        "OperationTimeout" | "InternalService" | "FederationSourceRetryable" | "ResourceNotReady" => {
            Class::Temporary
        }
        "EntityNotFound" => Class::NotFound,
        "ConcurrentModification" | "AlreadyExists" => Class::Conflict,
        // SQS, the errors of ReceiveMessage and DeleteMessage.
        "KmsThrottled" | "OverLimit" => Class::Throttled,
        "KmsAccessDenied" | "KMS.AccessDenied" => Class::Denied,
        "QueueDoesNotExist" | "AWS.SimpleQueueService.NonExistentQueue" => Class::NotFound,
        "ReceiptHandleIsInvalid" => Class::StaleReceipt,
        // Azure Storage.
        "ServerBusy" => Class::Throttled,
        "PopReceiptMismatch" | "MessageNotFound" => Class::StaleReceipt,
        // Microsoft Entra.
        "AADSTS90055" => Class::Throttled,
        "AADSTS90012" | "AADSTS90024" | "AADSTS90033" => Class::Temporary,
        "AADSTS700024" | "AADSTS7000222" => Class::Expired,
        // OAuth2. Google's auth library also retries `internal_failure`.
        "slow_down" => Class::Throttled,
        "server_error" | "temporarily_unavailable" | "internal_failure" => Class::Temporary,
        "invalid_client" | "invalid_grant" => Class::Unauthenticated,
        // Google Cloud: the error codes of Cloud Storage and Pub/Sub.
        "RESOURCE_EXHAUSTED" | "rateLimitExceeded" | "userRateLimitExceeded" => Class::Throttled,
        "CANCELLED" | "DEADLINE_EXCEEDED" => Class::Temporary,
        "EXACTLY_ONCE_ACKID_FAILURE" | "PERMANENT_FAILURE_INVALID_ACK_ID" => Class::StaleReceipt,
        // Unity Catalog: `error_code` of the Databricks REST API.
        "REQUEST_LIMIT_EXCEEDED" => Class::Throttled,
        "TEMPORARILY_UNAVAILABLE" => Class::Unavailable,
        // Iceberg's REST specification, which Polaris and Nessie follow.
        "CommitStateUnknown" => Class::Temporary,
        _ => return None,
    })
}

/// The failures that have no code of their own. `text` is in lower case.
fn of_text(service: Service, status: u16, text: &str) -> Option<Class> {
    let (class, phrases): (_, &[&str]) = match (service, status) {
        // Polaris without STS (`IcebergCatalogHandler`).
        (Service::Catalog, 400 | 406 | 422) => {
            (Class::CannotVend, &["credential vending", "vended", "access delegation", "access-delegation"])
        }
        // A wrong AWS key gets 403, as a missing permission does.
        (Service::Catalog, 403) => (Class::Unauthenticated, &["signature", "security token", "access key"]),
        // InvalidParameterValue of SQS, and INVALID_ARGUMENT of Pub/Sub.
        (Service::Queue, 400) => (Class::StaleReceipt, &["receipt handle", "ack id", "acknowledgement id"]),
        // InvalidIdentityToken of STS, if the cluster's OIDC provider did not respond.
        (Service::General, 400) => (Class::Temporary, &["retrieve verification key"]),
        _ => return None,
    };
    phrases.iter().any(|phrase| text.contains(phrase)).then_some(class)
}
