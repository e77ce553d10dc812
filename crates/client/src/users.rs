//! The requests of `raft-ctl user`.

use hyper::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::http::connection::Response;
use crate::request::{Request, encoded, parse};
use crate::{Client, Error};

/// The response to `GET /users`.
#[derive(Debug, Deserialize)]
pub struct Users {
    pub enabled: bool,
    pub users: Vec<User>,
    pub roles: Vec<Role>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct User {
    pub name: String,
    pub has_password: bool,
    pub roles: Vec<String>,
}

#[derive(Debug, Deserialize)]
pub struct Role {
    pub name: String,
    /// Each has `access`, and either `prefix`, or `key`, or `from` with an optional `before`.
    pub permissions: Vec<Value>,
}

/// The methods that change a user return whether users are enabled.
#[doc(hidden)]
impl Client {
    pub async fn users(&self) -> Result<Users, Error> {
        parse(&self.ask_about_users(Request::new(Method::GET, "/users")).await?, "")
    }

    pub async fn add_user(
        &self,
        name: &str,
        password: &str,
        prefixes: &[String],
        read_prefixes: &[String],
    ) -> Result<bool, Error> {
        let body = json!({ "name": name, "password": password, "prefixes": prefixes, "readPrefixes": read_prefixes });
        self.change_users(Request::post("/users", &body)).await
    }

    pub async fn set_password(&self, name: &str, password: &str) -> Result<bool, Error> {
        let request = Request::post(&format!("/users/{}", encoded(name)), &json!({ "password": password }));
        self.change_users(Request { method: Method::PUT, ..request }).await
    }

    pub async fn remove_user(&self, name: &str) -> Result<bool, Error> {
        self.change_users(Request::new(Method::DELETE, format!("/users/{}", encoded(name)))).await
    }

    pub async fn enable_users(&self, enabled: bool) -> Result<bool, Error> {
        self.change_users(Request { method: Method::PUT, ..Request::post("/auth", &json!({ "enabled": enabled })) })
            .await
    }

    async fn change_users(&self, request: Request) -> Result<bool, Error> {
        Ok(self.ask_about_users(request).await?.json()["enabled"] == true)
    }

    async fn ask_about_users(&self, request: Request) -> Result<Response, Error> {
        let response = self.send(&request).await?;
        match response.status.as_u16() {
            200 | 201 => Ok(response),
            404 if response.json()["code"].is_null() => Err(Error::TooOld(
                "the node has no users, because its netbelt is older than 0.9.0. Upgrade all members".to_owned(),
            )),
            _ => Err(Error::of(&response, str::to_owned)),
        }
    }
}
