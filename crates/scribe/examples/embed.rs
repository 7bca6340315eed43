//! One node inside a program: a transaction with a condition, a read of the past, a watch and a receipt.
//!
//! `cargo run -p scribe-ledger --example embed`

use scribe::{At, Condition, Node, NodeOptions, Operation, Receipt};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    let node = Node::start(NodeOptions::in_directory(&directory)).await?;

    let opened = node.put("invoice/17", "open").await?;
    // Both entries, or none. The condition is false if another writer has changed the invoice.
    let pay = [
        Operation::put("invoice/17", "paid").only_if(Condition::Version(opened.index)),
        Operation::put("payment/4", "120 EUR for invoice 17"),
    ];
    node.transact(pay).await?;

    let now = node.get("invoice/17").await?.ok_or("the invoice is missing")?;
    let before = node.get_at("invoice/17", At::Size(opened.tree_size)).await?;
    println!("now {:?}, before {:?}", now.value(), before.map(|entry| entry.value()));

    let mut watch = node.watch("invoice/", opened.index);
    for _ in 0..2 {
        let entry = watch.next_entry().await?;
        println!("entry {}: {:?}", entry.index, entry.value());
    }

    // This text and the public key are all that a verifier needs. `scribe verify` reads them, too.
    let (text, key) = (node.prove(now.index).await?.to_text(), node.verifier_key().await?);
    node.shutdown().await;
    let proved = Receipt::parse(&text)?.verify(&key)?;
    proved.check_key(b"invoice/17")?;
    proved.check_value(b"paid")?;
    println!("verified: entry {} of {}", proved.index(), proved.origin());
    Ok(())
}

#[test]
fn the_example_runs() {
    main().unwrap();
}
