//! Puts `verify.html` where the console's route includes it. Only a release names that file, because building it takes the
//! WebAssembly target. Other builds get an empty one.

use std::path::PathBuf;
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-env-changed=VERIFY_PAGE_FILE");
    let page = env::var_os("VERIFY_PAGE_FILE").map(PathBuf::from).map(|path| {
        println!("cargo::rerun-if-changed={}", path.display());
        fs::read(&path).unwrap_or_else(|error| {
            panic!(
                "cannot read {}: {error}; hint: VERIFY_PAGE_FILE must be an absolute path",
                path.display()
            )
        })
    });
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    fs::write(out.join("verify.html"), page.unwrap_or_default()).expect("OUT_DIR is writable");
}
