//! Programs written against a release still compile. Together the files below use every public name of each release; a name or
//! a signature that is gone is an error of the compiler, and so is a new member of a type that a program can build or match.
//! `tests/releases/README.md` says how the files are made.

#![expect(unused, clippy::all, reason = "generated code that is compiled and never run")]

mod e80232d {
    include!("../../../tests/releases/rust/e80232d.rs");
}

mod e116450 {
    include!("../../../tests/releases/rust/e116450.rs");
}

mod r5683db7 {
    include!("../../../tests/releases/rust/5683db7.rs");
}

mod r9840f157 {
    include!("../../../tests/releases/rust/9840f157.rs");
}

mod r0a537a7f {
    include!("../../../tests/releases/rust/0a537a7f.rs");
}

mod r687d9fce {
    include!("../../../tests/releases/rust/687d9fce.rs");
}
