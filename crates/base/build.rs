//! Stops a build for another system than Linux with one sentence, instead of dozens of compiler errors.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").as_deref() != Ok("linux") {
        println!("cargo::error=netbelt runs only on Linux: on macOS or Windows, use Docker or WSL.");
    }
}
