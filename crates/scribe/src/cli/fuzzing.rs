//! Fuzz targets: the files that commands read.

use scribe_convert::{Checker, Conversion, postgres, stores};

/// The importer takes the output of every conversion that succeeds. PostgreSQL's table goes through the CSV reader, and
/// the exports of Consul and etcd go through the Ion reader.
pub(crate) fn converted_file(data: &[u8]) {
    let mut conversion = Conversion::new(String::new(), None).expect("a temporary file");
    let read = match data.first() {
        Some(b'[') => stores::consul(&mut &*data, Default::default(), &mut conversion),
        Some(b'{') => stores::etcd(&mut &*data, Default::default(), &mut conversion),
        _ => postgres::convert(&mut &*data, &Default::default(), &mut conversion),
    };
    let mut output = Vec::new();
    if read.is_err() || conversion.print("2030-01-02", &mut output).is_err() {
        return;
    }
    let mut checker = Checker::recognize(&output).expect("the opening entry comes first");
    for line in output.trim_ascii_end().split(|byte| *byte == b'\n') {
        checker.add(line).expect("no line was changed");
        scribe_http::http::routes::bulk::check_line(&line.to_vec().into())
            .expect("a node takes the line");
    }
    checker.finish().expect("the closing entry comes last");
}

/// A file of events: it gives the same events however it arrives, and none that a request cannot hold.
pub(crate) fn appended_file(data: &[u8]) {
    use scribe_events::input;
    let format = input::InputFormat::default();
    let read = |at_once: usize| {
        let mut events = Vec::new();
        let text = std::io::BufReader::with_capacity(at_once, data);
        let is_whole =
            input::read(text, &format, false, &mut |event| events.push(event), &mut drop).is_ok();
        (events, is_whole)
    };
    let (events, is_whole) = read(4_096);
    assert!(events.iter().all(|event| !event.trim_ascii().is_empty()));
    assert!(events.iter().all(|event| input::is_line(event) || input::is_element(event)));
    assert_eq!(read(1), (events, is_whole));
}
