#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| scribe::fuzzing::query_carry(data));
