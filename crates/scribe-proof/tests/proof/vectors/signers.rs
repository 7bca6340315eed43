//! Cases for signer lists: a checkpoint, what the verifier trusts, and the serial that it must find.

use scribe_proof::signer_list::{LedgerSigners, Recovery, SignerList};
use scribe_proof::{Signature, Trust};

use super::*;

fn key(seed: u8) -> SigningKey {
    SigningKey::from_seed(ORIGIN, &[seed; 32]).unwrap()
}

fn node(id: u64) -> SigningKey {
    SigningKey::cosigner_from_seed(&format!("{ORIGIN}/node/{id}"), &[100 + id as u8; 32]).unwrap()
}

fn witness() -> SigningKey {
    SigningKey::cosigner_from_seed("witness.example/w", &[99; 32]).unwrap()
}

fn signers(serial: u64, log: &SigningKey, nodes: &[u64]) -> LedgerSigners {
    let nodes = nodes.iter().map(|id| (*id, node(*id).verifier_key().clone())).collect();
    LedgerSigners { serial, log: log.verifier_key().clone(), nodes, recovery: None }
}

/// A checkpoint that `log` and these nodes have signed, with further lines.
fn checkpoint(size: u64, log: &SigningKey, nodes: &[u64], more: &[Signature]) -> String {
    let tree = Checkpoint::new(ORIGIN, TreeSize::new(size), leaf_hash(b"x"));
    let mut note = SignedCheckpoint::sign(tree, &[log]).unwrap().note().clone();
    let text = note.text.clone();
    note.signatures.extend(nodes.iter().map(|id| cosignature::sign(&text, &node(*id), 7).unwrap()));
    note.signatures.extend_from_slice(more);
    note.to_text()
}

fn witnessed(note: &str) -> String {
    let text = Note::parse(note).unwrap().text;
    format!("{note}{}", cosignature::sign(&text, &witness(), 7).unwrap().to_line())
}

fn carrying(text: &str) -> Signature {
    Signature { name: format!("{ORIGIN}/signers"), key_id: 0, bytes: text.into() }
}

#[expect(clippy::too_many_lines, reason = "a table of cases that share their keys")]
pub(super) fn signer_cases() -> Vec<Value> {
    // The owner, and the ledger keys of the first day, of today, and of a stranger.
    let [owner, first, today, stranger] = [1, 2, 3, 4].map(key);
    let list = |signers: &LedgerSigners, owners: &[&SigningKey]| {
        SignerList::sign(signers, owners).unwrap().carrier_line()
    };
    let (former, current) = (signers(10, &first, &[1, 2, 3]), signers(20, &today, &[3, 10, 11]));
    let [old_list, new_list] = [&former, &current].map(|it| list(it, &[&owner]));
    let with = |lists: &[&Signature]| {
        checkpoint(50, &today, &[10, 11], &Vec::from_iter(lists.iter().copied().cloned()))
    };
    let (newest, oldest) =
        (with(&[&new_list]), checkpoint(40, &first, &[1, 2], std::slice::from_ref(&old_list)));

    let vkey = owner.verifier_key().to_text();
    let nodes =
        [1, 2, 3].map(|id| format!("witness node-{id} {}\n", node(id).verifier_key())).concat();
    let ownerless = format!(
        "log {}\n{nodes}group node-majority 2 node-1 node-2 node-3\nquorum node-majority\n",
        first.verifier_key()
    );
    let owned_from = |serial: u64| format!("# scribe-owner {vkey} {serial}\n{ownerless}");
    let policy = owned_from(10);
    let outside = format!("witness w {}\n", witness().verifier_key());
    let with_witness = policy.replace(
        "quorum node-majority\n",
        &format!("{outside}group both all node-majority w\nquorum both\n"),
    );

    let case = |name: &str, trust: &str, note: &str, serial: u64| {
        valid(name, json!({ "trust": trust, "checkpoint": note, "serial": serial.to_string() }))
    };
    let refuse = |name: &str, reason: &str, error: &str, trust: &str, note: &str| {
        wrong(name, reason, error, &json!({ "trust": trust, "checkpoint": note }), json!({}))
    };
    let pinned = |mut case: Value, pin: &str| {
        merge(&mut case, json!({ "pin": pin }));
        case
    };
    let (unsigned, few) = ("not signed by", "is not met");
    let elsewhere = SigningKey::from_seed("example.com/other", &[1; 32]).unwrap();
    let text = Note::parse(str::from_utf8(&new_list.bytes).unwrap()).unwrap().text;
    let recovery = Some(Recovery { serial: 20, size: TreeSize::new(45) });
    let as_node =
        format!("node 11 {}", witness().verifier_key().to_text().splitn(3, '+').last().unwrap());
    let last_node = text.lines().last().unwrap();
    let mut all = vec![
        case("a vkey follows its owner's list", &vkey, &newest, 20),
        case("a vkey accepts an earlier list", &vkey, &oldest, 10),
        case(
            "a vkey needs no node",
            &vkey,
            &checkpoint(50, &today, &[], std::slice::from_ref(&new_list)),
            20,
        ),
        case("the owner signs without a list", &vkey, &checkpoint(50, &owner, &[], &[]), 0),
        case("a policy of the first day follows the list", &policy, &newest, 20),
        case("a policy accepts a list of its own serial", &policy, &oldest, 10),
        case(
            "the policy as written, without a list",
            &policy,
            &checkpoint(40, &first, &[1, 2], &[]),
            0,
        ),
        case(
            "the second of two owners",
            &vkey,
            &with(&[&list(&current, &[&stranger, &owner])]),
            20,
        ),
        case(
            "a recovery",
            &policy,
            &with(&[&list(&LedgerSigners { recovery, ..current.clone() }, &[&owner])]),
            20,
        ),
        case("a witness stays", &with_witness, &witnessed(&newest), 20),
        case(
            "a malformed list is ignored",
            &vkey,
            &checkpoint(50, &owner, &[], &[carrying("x")]),
            0,
        ),
        case(
            "the newest list on a former signers' checkpoint has no serial",
            &policy,
            &checkpoint(60, &first, &[1, 2], std::slice::from_ref(&new_list)),
            0,
        ),
        case(
            "two lists mean nothing to a policy without an owner",
            &ownerless,
            &checkpoint(40, &first, &[1, 2], &[old_list.clone(), new_list.clone()]),
            0,
        ),
        pinned(case("a later list advances a pin", &policy, &newest, 20), &oldest),
        pinned(
            case(
                "the same list advances a pin",
                &vkey,
                &checkpoint(60, &today, &[], std::slice::from_ref(&new_list)),
                20,
            ),
            &newest,
        ),
        pinned(
            case(
                "a list that was only attached to a pin does not raise its serial",
                &policy,
                &checkpoint(70, &first, &[1, 2], std::slice::from_ref(&old_list)),
                10,
            ),
            &checkpoint(60, &first, &[1, 2], std::slice::from_ref(&new_list)),
        ),
        refuse("no list", "only the list names today's key", unsigned, &vkey, &with(&[])),
        refuse(
            "a stranger's list",
            "no owner signed it",
            unsigned,
            &vkey,
            &with(&[&list(&current, &[&stranger])]),
        ),
        refuse(
            "a list by the policy's log key",
            "a single member holds that key, and could appoint a majority",
            unsigned,
            &policy,
            &with(&[&list(&current, &[&first])]),
        ),
        refuse(
            "a policy without an owner",
            "it follows no list",
            unsigned,
            &ownerless,
            &with(&[&list(&current, &[&first, &owner])]),
        ),
        refuse(
            "a low serial",
            "the policy accepts only later lists",
            unsigned,
            &owned_from(21),
            &newest,
        ),
        refuse(
            "another ledger's list",
            "its origin is not the checkpoint's",
            unsigned,
            &vkey,
            &with(&[&carrying(
                &sign_note(&text.replace(ORIGIN, elsewhere.name()), &[&elsewhere])
                    .unwrap()
                    .to_text(),
            )]),
        ),
        refuse(
            "a changed list",
            "the owner signed another text",
            unsigned,
            &vkey,
            &with(&[&carrying(
                &str::from_utf8(&new_list.bytes).unwrap().replace("serial 20", "serial 21"),
            )]),
        ),
        refuse(
            "two lists",
            "a checkpoint carries one",
            "more than one signer list",
            &vkey,
            &with(&[&new_list, &old_list]),
        ),
        refuse(
            "the same list twice",
            "a checkpoint carries one",
            "more than one signer list",
            &policy,
            &with(&[&new_list, &new_list]),
        ),
        refuse(
            "the newest list on a former signer's checkpoint",
            "the list does not name that key",
            unsigned,
            &vkey,
            &checkpoint(60, &first, &[1, 2, 3], std::slice::from_ref(&new_list)),
        ),
        refuse(
            "one listed node of three",
            "it is no majority",
            few,
            &policy,
            &checkpoint(50, &today, &[10], std::slice::from_ref(&new_list)),
        ),
        refuse(
            "a listed and a former node",
            "the list replaces the group",
            few,
            &policy,
            &checkpoint(50, &today, &[1, 2, 3], std::slice::from_ref(&new_list)),
        ),
        refuse("no witness", "a list replaces no witness", few, &with_witness, &newest),
        refuse(
            "a witness among the nodes",
            "a group that its user has changed stays as it is",
            few,
            &policy.replace(
                "group node-majority 2 node-1",
                &format!("{outside}group node-majority 3 w node-1"),
            ),
            &witnessed(&newest),
        ),
        refuse(
            "all nodes",
            "a group that its user has changed stays as it is",
            few,
            &policy.replace("node-majority 2", "node-majority 3"),
            &newest,
        ),
        refuse(
            "a witness's key as a node's",
            "one cosignature must not count twice",
            unsigned,
            &with_witness,
            &witnessed(&with(&[&carrying(
                &sign_note(&text.replace(last_node, &as_node), &[&owner]).unwrap().to_text(),
            )])),
        ),
        pinned(
            refuse(
                "an earlier list after a later one",
                "former signers advance no pin",
                "signed under the signer list 10",
                &vkey,
                &checkpoint(60, &first, &[], std::slice::from_ref(&old_list)),
            ),
            &newest,
        ),
        pinned(
            refuse(
                "the policy as written after a list",
                "former signers advance no pin",
                "signed under the signer list 0",
                &policy,
                &checkpoint(60, &first, &[1, 2], std::slice::from_ref(&new_list)),
            ),
            &newest,
        ),
    ];
    // A list never lowers a threshold. The nodes from 10 on are listed, and the first `signed` of them cosign.
    let under = |listed: u64, signed: u64| {
        let ids = |count: u64| Vec::from_iter(10..10 + count);
        checkpoint(50, &today, &ids(signed), &[list(&signers(20, &today, &ids(listed)), &[&owner])])
    };
    let (kept, short) =
        ("a list never lowers a threshold", "names 1 node, and your policy requires 2");
    let five = [4, 5].map(|id| format!("witness node-{id} {}\n", node(id).verifier_key())).concat();
    let three_of_five = policy
        .replace("group node-majority 2", &format!("{five}group node-majority 3 node-4 node-5"));
    let one_of_one = policy.replace("2 node-1 node-2 node-3", "1 node-1");
    let either = with_witness.replace("both all", "both any");
    let one_listed = list(&signers(20, &today, &[10]), &[&owner]);
    all.extend([
        refuse("a list of one against two of three", kept, short, &policy, &under(1, 1)),
        case("both of a list of two against two of three", &policy, &under(2, 2), 20),
        refuse("one of a list of two against two of three", kept, few, &policy, &under(2, 1)),
        case("three of a list of five against two of three", &policy, &under(5, 3), 20),
        refuse(
            "two of a list of five against two of three",
            "a list raises a threshold to its majority",
            few,
            &policy,
            &under(5, 2),
        ),
        case("all of a list of three against three of five", &three_of_five, &under(3, 3), 20),
        refuse(
            "two of a list of three against three of five",
            kept,
            few,
            &three_of_five,
            &under(3, 2),
        ),
        refuse(
            "a list of two against three of five",
            kept,
            "names 2 nodes, and your policy requires 3",
            &three_of_five,
            &under(2, 2),
        ),
        case("a list of one against one of one", &one_of_one, &under(1, 1), 20),
        case("a list of one against a vkey", &vkey, &under(1, 1), 20),
        refuse("a list of one and a witness", kept, short, &with_witness, &witnessed(&under(1, 1))),
        case("a list of one, and a witness that suffices", &either, &witnessed(&under(1, 1)), 20),
        refuse("a list of one without the witness that suffices", kept, few, &either, &under(1, 1)),
        refuse(
            "a list of one and former nodes",
            "the list replaces the group",
            short,
            &policy,
            &checkpoint(50, &today, &[1, 2, 10], std::slice::from_ref(&one_listed)),
        ),
        case(
            "the policy as written under a list of one",
            &policy,
            &checkpoint(50, &first, &[1, 2], &[one_listed]),
            0,
        ),
    ]);
    for (name, comment) in [
        ("no serial", vkey.clone()),
        ("a node's key", format!("{} 1", node(1).verifier_key())),
        ("a serial with a sign", format!("{vkey} +1")),
    ] {
        let trust = format!("# scribe-owner {comment}\n{ownerless}");
        all.push(refuse(
            &format!("an owner comment with {name}"),
            "a mistyped owner must not go unnoticed",
            "policy line 1",
            &trust,
            &oldest,
        ));
    }
    // The owner has signed each of these, so only the text is wrong.
    let log_key = text.lines().nth(3).unwrap().strip_prefix("log ").unwrap();
    let five_owners = [&owner, &first, &today, &stranger, &key(5)];
    let malformed = [
        ("another version", text.replace("/v1", "/v2"), &five_owners[..1]),
        ("the serial 0", text.replace("serial 20", "serial 0"), &five_owners[..1]),
        ("a leading zero", text.replace("serial 20", "serial 020"), &five_owners[..1]),
        (
            "no node",
            text.lines().take(4).map(|line| format!("{line}\n")).collect(),
            &five_owners[..1],
        ),
        ("a node twice", format!("{text}{last_node}\n"), &five_owners[..1]),
        (
            "a node's key twice",
            format!("{text}{}\n", last_node.replace("node 11", "node 12")),
            &five_owners[..1],
        ),
        ("descending nodes", text.replace("node 3 ", "node 12 "), &five_owners[..1]),
        ("a node key of type 01", format!("{text}node 12 {log_key}\n"), &five_owners[..1]),
        ("a later recovery", format!("{text}recovered 21 45\n"), &five_owners[..1]),
        ("a line after the recovery", format!("{text}recovered 20 45\nmore\n"), &five_owners[..1]),
        ("an unknown line", format!("{text}more\n"), &five_owners[..1]),
        ("five owners", text.clone(), &five_owners[..]),
        ("a signature of another name", text.clone(), &[&owner, &elsewhere][..]),
    ];
    all.extend(malformed.map(|(name, text, owners)| {
        let note = with(&[&carrying(&sign_note(&text, owners).unwrap().to_text())]);
        refuse(
            &format!("a list with {name}"),
            "a malformed list is ignored",
            unsigned,
            &vkey,
            &note,
        )
    }));
    all
}

pub(super) fn check_signers(case: &Value) -> Result<(), String> {
    let text = |name: &str| case[name].as_str().unwrap();
    let signed = SignedCheckpoint::parse(text("checkpoint")).unwrap();
    let key = VerifierKey::parse(text("trust")).ok();
    let policy = key.clone().map_or_else(|| Policy::parse(text("trust")), Policy::from_key);
    let policy = policy.map_err(|error| error.to_string())?;
    let report = policy.evaluate(&signed);
    if let Some(key) = key {
        assert_eq!(key.evaluate(&signed).ok(), report.clone().ok());
    }
    let serial = report.map_err(|error| error.to_string())?.serial;
    if let Some(pin) = case["pin"].as_str() {
        check(policy.expect_successor(&SignedCheckpoint::parse(pin).unwrap(), &signed))?;
    }
    assert_eq!(case["serial"].as_str().unwrap_or_default(), serial.to_string());
    Ok(())
}

#[test]
fn listed_key_signs_until_30_days_after_a_list_names_its_successor() {
    use scribe_proof::rotation::{LedgerKeys, ROTATION_OVERLAP_MS as MONTH, Rotation};
    let (old, new, at) = (key(2), key(3), LeafIndex::new(5));
    let mut keys = LedgerKeys::begin(old.verifier_key().clone());
    keys.rotate(Rotation::sign(&old, &new, at).unwrap(), at, MONTH).unwrap();
    assert_eq!(keys.signing(2 * MONTH).len(), 1);
    keys.follow_list(old.verifier_key(), 0);
    assert_eq!(keys.signing(9 * MONTH).len(), 2);
    for listed_ms in [10 * MONTH, 12 * MONTH] {
        keys.follow_list(new.verifier_key(), listed_ms);
        assert_eq!([11 * MONTH - 1, 11 * MONTH].map(|ms| keys.signing(ms).len()), [2, 1]);
    }
}
