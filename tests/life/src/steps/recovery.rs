//! The owner key brings a ledger back under new keys, and its vkey goes on verifying. A policy of two of three nodes
//! waits until the owner has listed the regrown cluster.

use std::fs;
use std::io;
use std::process::Command;

use scribe_oracle::Rule;
use scribe_proof::{Policy, SignedCheckpoint, SigningKey, VerifierKey, sha256};
use scribe_rig::Server;

use super::events::stream;
use super::restore::{Way, destroy_voters, fetch, go_on, take_over};
use crate::http::{Message, free_addresses};
use crate::life::{Done, Life, last_words};
use crate::node::Role;

/// Keeps the key of the backup as `owner.key`, unless that has appointed the backup's keys. Returns its vkey.
fn keep_owner(life: &mut Life<'_>) -> Done<String> {
    let (backup, owner) = (life.dir.join("backup"), life.dir.join("owner.key"));
    let newest = life.newest.as_ref().map_or("", |(_, note)| note);
    if !newest.contains("/signers ") {
        fs::copy(backup.join("ledger.key"), &owner)?;
    }
    let key = SigningKey::parse(fs::read_to_string(owner)?.trim()).map_err(io::Error::other)?;
    Ok(key.verifier_key().to_text())
}

/// A policy of this owner that requires two of three nodes, all of which were lost long ago.
fn two_of_three(vkey: &str) -> Result<Policy, Box<dyn std::error::Error + Send + Sync>> {
    let owner = VerifierKey::parse(vkey)?;
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let key =
            SigningKey::cosigner_from_seed(&format!("{}/node/{id}", owner.name()), &[id; 32])?;
        nodes.push((format!("node-{id}"), key.verifier_key().clone()));
    }
    Ok(Policy::majority(owner.clone(), nodes)?.owned_by(vec![owner], 0))
}

/// Checks a list that was just signed. The vkey accepts it, but it never lowers a policy's threshold.
fn check_list(life: &mut Life<'_>, n: usize, vkey: &str) -> Done {
    life.insist(n, &format!("checkpoint --vkey {vkey}"))?;
    let policy = two_of_three(vkey).map_err(io::Error::other)?;
    fs::write(life.dir.join("two-of-three"), policy.to_text())?;
    let check = "checkpoint --policy ../two-of-three";
    if life.with_role(Role::Voter).len() > 1 {
        return life.insist(n, check).map(drop);
    }
    life.until("a policy of two of three names the short list", |life| {
        let ran = life.run(n, &format!("{check} --server unix:keys/operator.sock"))?;
        if ran.ok {
            return Err(Rule::Honest
                .breach("one node satisfies a policy of two of three", ran.out)
                .into());
        }
        let is_named =
            ran.code == Some(3) && ran.said.contains("names 1 node, and your policy requires 2");
        Ok(if is_named { Ok(()) } else { Err(last_words(&ran.said)) })
    })?;
    life.insist(n, "policy update --policy ../two-of-three --out ../one-of-one --yes")?;
    life.insist(n, "checkpoint --policy ../one-of-one").map(drop)
}

fn new_keys(way: Way) -> Way {
    Way { advice: Some("scribe repair --new-keys".to_owned()), is_owned: true, ..way }
}

/// All disks are lost.
pub fn from_archive(life: &mut Life<'_>) -> Done {
    life.make_store_whole()?;
    let (vkey, n) = (keep_owner(life)?, life.new_node()?);
    let way = fetch(life, n, None, false)?;
    take_over(life, n, new_keys(way))?;
    check_list(life, n, &vkey)
}

/// Two of three machines are lost.
pub fn from_survivor(life: &mut Life<'_>) -> Done {
    life.make_store_whole()?;
    life.settle()?;
    let (vkey, n) = (keep_owner(life)?, life.any_running());
    let promised = life.observe_current(n)?;
    life.kill(&life.running());
    for other in life.with_role(Role::Voter).into_iter().filter(|other| *other != n) {
        life.nodes[other].destroy(Role::Aside);
    }
    life.nodes[n].role = Role::Aside;
    go_on(life, n, new_keys(Way { promised, lasting_below: promised, ..Way::default() }))?;
    check_list(life, n, &vkey)
}

/// The owner lists today's keys.
pub fn sign(life: &mut Life<'_>) -> Done {
    let (vkey, n) = (keep_owner(life)?, life.any_running());
    life.insist(n, "policy sign --owner-key ../owner.key --yes")?;
    check_list(life, n, &vkey)
}

/// All disks are lost right after a witness and an auditor got a checkpoint. Only their requests start an upload.
pub fn witnessed_loss(life: &mut Life<'_>) -> Done {
    let (vkey, n) = (keep_owner(life)?, life.any_running());
    let (name, signing) = (format!("witness-{}", life.fresh()), life.ledger_key(n)?);
    let (home, [address, _]) = (life.dir.join(&name), free_addresses()?);
    fs::create_dir(&home)?;
    let keygen = format!("keygen --cosigner --origin {name} --out ../{name}/witness.key");
    let key = life.must(n, &keygen)?.out;
    let mut command = Command::new(&life.setup.program);
    let flags = format!("witness --key-dir . --log {vkey} --log {signing} --http-addr {address}");
    let mut witness = Server::new(home.join("log"));
    witness.start_as_typed(command.args(flags.split(' ')).current_dir(&home))?;
    let origin = sha256(vkey.split('+').next().unwrap_or_default().as_bytes());
    let cosigned = |life: &Life<'_>| {
        let reply =
            Message::new(format!("GET /{origin}/checkpoint")).send(address, life.setup.patience);
        let signed = SignedCheckpoint::parse(&String::from_utf8_lossy(&reply.body));
        signed.map_or(0, |signed| signed.checkpoint().size.get())
    };

    let before = life.settings.clone();
    life.settings.insert("witness", format!("{} http://{address}", key.trim()));
    life.settings.insert("archive_interval", "1h".to_owned());
    life.roll_out_settings()?;
    stream(life)?;
    let size = life.observe_current(n)?;
    life.until("a signed result is archived and cosigned", |life| {
        let said = life.insist(n, "query events --out evidence")?.said;
        Ok(if cosigned(life) >= size && !said.contains("unreachable") { Ok(()) } else { Err(said) })
    })?;
    life.put(n, 10, "published")?;
    life.observe(n)?;
    destroy_voters(life);
    let witnessed = cosigned(life);
    life.chronicle.archived(witnessed)?;
    life.settings.insert("archive_interval", before["archive_interval"].clone());
    from_archive(life)?;
    life.until("the witness follows the recovery", |life| {
        let found = cosigned(life);
        Ok(if found > witnessed { Ok(()) } else { Err(format!("it stays at {found}")) })
    })?;
    if !witness.is_running() {
        return Err(Rule::Serves.breach("a witness ends by itself", name).into());
    }
    life.settings.remove("witness");
    life.roll_out_settings()
}
