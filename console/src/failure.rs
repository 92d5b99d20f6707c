//! The answer to a request that has failed.

use std::fmt;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use haulout::{AdminError, SpecError};
use serde_json::json;

pub(crate) struct Failure(pub(crate) StatusCode, pub(crate) String);

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Failure(_, why) = self;
        f.write_str(why)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let Failure(status, why) = self;
        (status, Json(json!({"error": why}))).into_response()
    }
}

impl From<SpecError> for Failure {
    fn from(error: SpecError) -> Self {
        AdminError::from(error).into()
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        let status = match error {
            AdminError::NotFound | AdminError::UnknownNode { .. } | AdminError::Spec(_) => StatusCode::NOT_FOUND,
            AdminError::Refused(_) | AdminError::TooOld { .. } => StatusCode::CONFLICT,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Failure(status, error.to_string())
    }
}
