//! The pages of a query must continue each other.

use scribe_client::wire::{Problem, QueryPage, QuerySummary};
use scribe_client::{Client, Error, ErrorCode, QueryRequest};
use serde_json::{Value, json};

use crate::server::{Response, Server};

/// A page of a ledger with 100 entries that counts one result. Its summary has one for each 40 entries.
fn page(done: u64, next: Option<&str>) -> Value {
    let mut page = serde_json::to_value(QueryPage::default()).unwrap();
    (page["tree_size"], page["next"], page["as_of_ms"]) = (100.into(), next.into(), 1.into());
    (page["progress"], page["counts"]["results"]) = (json!({"done": done, "total": 100}), 1.into());
    (page["summary"], page["carry"]) =
        (json!(QuerySummary::default()), next.map(|_| "so-far").into());
    page["summary"]["counts"]["results"] = (done / 40).into();
    page["summary"]["partial"] = next.is_some().into();
    page
}

async fn serving(first: Value, second: Value) -> (Server, Client) {
    let server = Server::start(move |request| {
        Response::json(200, if request.target.contains("cursor=") { &second } else { &first })
    });
    let server = server.await;
    let client = Client::new(&server.url).unwrap();
    (server, client)
}

#[tokio::test]
async fn report_has_the_last_summary_and_the_carry_is_returned() {
    let mut last = page(100, None);
    last["summary"]["counts"]["results"] = 7.into();
    let (server, client) = serving(page(40, Some("c")), last).await;
    let request = QueryRequest::new("t/", "-a:1").unwrap();
    let mut pages = client.query(&request);
    for expected in [(1, true), (7, false)] {
        assert!(pages.next(0).await.unwrap().is_some());
        assert_eq!((pages.report().tally.results, pages.report().is_partial), expected);
    }
    assert!(pages.next(0).await.unwrap().is_none());
    let mut pages = client.query(&request).without_summary();
    while pages.next(0).await.unwrap().is_some() {}
    let later = "/v1/query?prefix=t%2F&filter=-a%3A1&limit=0&cursor=c";
    let targets = server.targets();
    assert_eq!([&targets[1], &targets[3]], [&format!("POST {later}"), &format!("GET {later}")]);
}

#[tokio::test]
async fn last_summary_that_omits_earlier_pages_is_refused() {
    let mut last = page(100, None);
    last["summary"]["partial"] = true.into();
    let (_server, client) = serving(page(40, Some("c")), last).await;
    let request = QueryRequest::new("t/", "").unwrap();
    let mut pages = client.query(&request);
    pages.next(0).await.unwrap();
    let error = pages.next(0).await.unwrap_err();
    assert!(
        matches!(&error, Error::UnexpectedAnswer(text) if text.contains("other pages")),
        "{error}"
    );
    assert!(client.query(&request).cursor("c").next(0).await.unwrap().is_some());
}

#[tokio::test]
async fn page_without_its_time_is_refused() {
    let mut first = page(100, None);
    first.as_object_mut().unwrap().remove("as_of_ms");
    let (_server, client) = serving(first, Value::Null).await;
    let error = client.query(&QueryRequest::new("t/", "").unwrap()).next(0).await.unwrap_err();
    assert!(
        matches!(&error, Error::UnexpectedAnswer(text) if text.contains("as_of_ms")),
        "{error}"
    );
}

#[tokio::test]
async fn page_that_does_not_continue_the_last_is_refused_and_not_counted() {
    for (member, wrong, limit, rule) in [
        ("progress", json!({"done": 40, "total": 100}), 0, "no progress"),
        ("progress", json!({"done": 101, "total": 900}), 0, "no progress"),
        ("tree_size", json!(101), 0, "another tree size"),
        ("until_ms", json!(5), 0, "another period"),
        ("summary", json!(null), 0, "no summary"),
        ("carry", json!(null), 0, "no carry"),
        ("entries", json!([]), 10, "not those that it counts"),
    ] {
        let mut second = page(80, Some("d"));
        second[member] = wrong;
        let (_server, client) = serving(page(40, Some("c")), second).await;
        let mut pages = client.query(&QueryRequest::new("t/", "").unwrap());
        pages.next(0).await.unwrap();
        let error = pages.next(limit).await.unwrap_err();
        assert!(matches!(&error, Error::UnexpectedAnswer(text) if text.contains(rule)), "{error}");
        assert_eq!((pages.report().tally.results, pages.report().is_partial), (1, true));
    }
}

#[tokio::test]
async fn values_of_all_pages_are_added_up() {
    let with_values = |mut page: Value, first: u64| {
        let values = (first..first + 6_000).map(|n| json!({"value": n.to_string(), "count": 1}));
        page["groups"] = json!({"values": values.collect::<Vec<_>>(), "without": 0});
        page
    };
    let (first, second) =
        (with_values(page(40, Some("c")), 0), with_values(page(100, None), 5_000));
    let (_server, client) = serving(first, second).await;
    let mut pages = client.query(&QueryRequest::new("t/", "").unwrap().count_by("n").unwrap());
    pages.next(0).await.unwrap();
    pages.next(0).await.unwrap();
    let groups = pages.groups().sorted();
    assert_eq!((groups.len(), groups[0], groups[1_000]), (11_000, ("5000", 2), ("0", 1)));
}

#[tokio::test]
async fn missing_route_and_wrong_question_never_give_no_results() {
    let server =
        Server::start(|_| Response::json(404, &Problem::new(ErrorCode::NoSuchPath, "x"))).await;
    let (client, request) =
        (Client::new(&server.url).unwrap(), QueryRequest::new("t/", "").unwrap());
    let error = client.query(&request).next(1).await.unwrap_err();
    assert!(!error.is_not_found() && error.code() == Some(ErrorCode::NoSuchPath), "{error}");

    let empty = client.query(&request.between(Some(5), Some(5))).next(1).await.unwrap_err();
    let wrong = QueryRequest::new("t/", "a!=b").unwrap_err();
    assert!(matches!([empty, wrong], [Error::InvalidArgument(_), Error::InvalidArgument(_)]));
    assert_eq!(server.targets().len(), 1);
}
