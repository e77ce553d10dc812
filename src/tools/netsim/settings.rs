//! Names the settings behind a result, because the seeds draw those that the user has not set.

use std::collections::BTreeSet;

use serde_json::{Value, json};

/// The values that each setting has had.
#[derive(Default)]
pub(super) struct Settings(Vec<(&'static str, BTreeSet<String>)>);

impl Settings {
    pub(super) fn add(&mut self, drawn: Vec<(&'static str, String)>) {
        for (name, value) in drawn {
            match self.0.iter_mut().find(|(known, _)| *known == name) {
                Some((_, values)) => _ = values.insert(value),
                None => self.0.push((name, [value].into())),
            }
        }
    }

    pub(super) fn append_to(&self, json: &mut Value, text: &mut String) {
        let mut separator = "\nsettings: ";
        for (name, values) in &self.0 {
            let values: Vec<_> = values.iter().map(String::as_str).collect();
            json["settings"][name.replace('-', "_")] = json!(values);
            text.extend([separator, name, " ", &values.join(" or ")]);
            separator = ", ";
        }
    }
}
