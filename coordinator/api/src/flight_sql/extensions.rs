//! The session messages of Flight that the `arrow-flight` crate does not have yet
//! (format/Flight.proto: SetSessionOptions, GetSessionOptions, CloseSession).

use std::collections::HashMap;

/// The action that sets session options.
pub(crate) const SET_SESSION_OPTIONS: &str = "SetSessionOptions";
/// The action that reads session options.
pub(crate) const GET_SESSION_OPTIONS: &str = "GetSessionOptions";
/// The action that ends the session.
pub(crate) const CLOSE_SESSION: &str = "CloseSession";
/// The action that cancels a statement by its FlightInfo.
pub(crate) const CANCEL_FLIGHT_INFO: &str = "CancelFlightInfo";

#[derive(Clone, PartialEq, prost::Message)]
pub struct StringListValue {
    #[prost(string, repeated, tag = "1")]
    pub values: Vec<String>,
}

/// An option value. An absent value unsets the option.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SessionOptionValue {
    #[prost(oneof = "OptionValue", tags = "1, 2, 3, 4, 5")]
    pub option_value: Option<OptionValue>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
pub enum OptionValue {
    #[prost(string, tag = "1")]
    String(String),
    #[prost(bool, tag = "2")]
    Bool(bool),
    #[prost(sfixed64, tag = "3")]
    Int64(i64),
    #[prost(double, tag = "4")]
    Double(f64),
    #[prost(message, tag = "5")]
    StringList(StringListValue),
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct SetSessionOptionsRequest {
    /// Keyed by option name.
    #[prost(map = "string, message", tag = "1")]
    pub session_options: HashMap<String, SessionOptionValue>,
}

/// The errors, by option name.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SetSessionOptionsResult {
    /// Empty if all options were set.
    #[prost(map = "string, message", tag = "1")]
    pub errors: HashMap<String, SetSessionOptionError>,
}

/// Why an option was not set: 1 invalid name, 2 invalid value, 3 other.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SetSessionOptionError {
    #[prost(int32, tag = "1")]
    pub value: i32,
}

/// All options of the session.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GetSessionOptionsResult {
    /// Keyed by option name.
    #[prost(map = "string, message", tag = "1")]
    pub session_options: HashMap<String, SessionOptionValue>,
}

/// How a session was closed: 1 closed, 2 closing, 3 not closeable.
#[derive(Clone, PartialEq, prost::Message)]
pub struct CloseSessionResult {
    #[prost(int32, tag = "1")]
    pub status: i32,
}

impl OptionValue {
    /// The value as it would be written in SET.
    pub(crate) fn to_text(&self) -> String {
        match self {
            Self::String(text) => text.clone(),
            Self::Bool(value) => value.to_string(),
            Self::Int64(value) => value.to_string(),
            Self::Double(value) => value.to_string(),
            Self::StringList(list) => list.values.join(","),
        }
    }
}
