//! Steps that change the members of a cluster.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;

use scribe_oracle::Rule;

use crate::http::Message;
use crate::life::{Done, Life, refused};
use crate::node::Role;
use crate::states::State;

/// Makes a stopped node the first member of a cluster.
pub fn init(life: &mut Life<'_>, n: usize) -> Done {
    life.must(n, "cluster init --data-dir data --key-dir keys")?;
    life.nodes[n].flags = vec!["--member".to_owned()];
    Ok(())
}

/// Lets a new node join through `member`, and waits until it has caught up.
fn join(life: &mut Life<'_>, member: usize, learner: bool) -> Done<usize> {
    let token = life.insist(member, "cluster token")?.out;
    let n = life.new_node()?;
    if !learner {
        life.nodes[n].program = life.nodes[member].program.clone();
    }
    let mut file = fs::File::options();
    file.write(true)
        .create_new(true)
        .mode(0o600)
        .open(life.nodes[n].dir.join("token"))?
        .write_all(token.as_bytes())?;
    let flags = ["--join", "token", "--learner"];
    life.nodes[n].flags =
        flags[..2 + usize::from(learner)].iter().map(|flag| (*flag).to_owned()).collect();
    life.nodes[n].role = Role::Voter;
    life.spawn(n)?;
    life.until("a node that joins catches up", |life| {
        life.ask_as_strangers_early(n);
        if life.store.is_whole() {
            life.check_disk(n, "a join");
        }
        let size =
            life.nodes[n].get("/v1/ledger").json().map(|ledger| ledger["tree_size"].as_u64());
        let wanted = Some(life.chronicle.acknowledged_size());
        Ok(size.and_then(|size| {
            if size >= wanted { Ok(()) } else { Err(format!("it has {size:?} entries")) }
        }))
    })?;
    if life.store.is_whole() {
        life.check_disk(n, "a join");
    }
    if let Some(refusal) = life.outcome_of_start(n)? {
        return Err(refused("serve", &refusal).into());
    }
    life.nodes[n].flags = vec!["--member".to_owned()];
    Ok(n)
}

/// Waits until a member knows exactly the voters that the life has.
fn await_voters(life: &mut Life<'_>, n: usize) -> Done {
    let mut wanted: Vec<_> =
        life.with_role(Role::Voter).iter().map(|n| Some(life.nodes[*n].id)).collect();
    wanted.sort();
    life.until("the cluster has its three voters", |life| {
        Ok(life.nodes[n].get("/v1/cluster/members").json().and_then(|cluster| {
            let members = cluster["members"].as_array().into_iter().flatten();
            let mut found: Vec<_> = members
                .filter(|member| member["role"] == "voter")
                .map(|member| member["node_id"].as_u64())
                .collect();
            found.sort();
            if found == wanted { Ok(()) } else { Err(cluster.to_string()) }
        }))
    })
}

pub fn grow(life: &mut Life<'_>) -> Done {
    life.need_store()?;
    life.settle()?;
    let n = life.any_running();
    if life.nodes[n].flags.is_empty() {
        life.stop(&[n])?;
        init(life, n)?;
        life.start(&[n])?;
    }
    join(life, n, false)?;
    let last = join(life, n, false)?;
    await_voters(life, last)?;
    await_voters(life, n)
}

pub fn transfer(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    // A node with other settings may refuse to lead.
    let line = format!("cluster transfer {} --server unix:keys/operator.sock", life.nodes[n].id);
    life.run(n, &line).map(drop)
}

pub fn stop_member(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    life.stop(&[n])
}

pub fn start_member(life: &mut Life<'_>) -> Done {
    life.need_store()?;
    let stopped = Vec::from_iter(life.stopped());
    life.start(&stopped)
}

/// One voter starts while the others are down: the one that lags, if there is one.
pub fn cut_off(life: &mut Life<'_>) -> Done {
    if life.is(State::Lagging) {
        life.need_store()?;
    }
    let n = life.stopped().unwrap_or_else(|| life.any_running());
    life.kill(&life.running());
    life.spawn(n)?;
    life.until("a node without a majority answers", |life| {
        let http = life.nodes[n].http;
        let live = Message::new("GET /health/live").send(http, life.setup.patience);
        Ok(if live.status() == 200 { Ok(()) } else { Err(live.text()) })
    })?;
    life.ask_as_strangers_early(n);
    if life.nodes[n].readiness().status() == 200 {
        life.note(Err(
            Rule::Serves.breach("a node without a majority is ready", &life.nodes[n].name)
        ));
    }
    life.ask_as_strangers_early(n);
    let mut others = life.with_role(Role::Voter);
    others.retain(|other| *other != n);
    life.start(&others)
}

pub fn lose_disk(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    life.kill(&[n]);
    life.tell(format!("{}$ rm -rf data", life.nodes[n].name));
    fs::remove_dir_all(life.nodes[n].dir.join("data"))?;
    // It has forgotten its votes and its entries.
    life.spawn(n)?;
    let Some(refusal) = life.outcome_of_start(n)? else {
        return Err(Rule::Kept
            .breach("a voter starts without its data", &life.nodes[n].name)
            .into());
    };
    if !refusal.contains("hint:") {
        life.note(Err(Rule::Serves.breach("a voter without its data gives no hint", refusal)));
    }
    life.nodes[n].destroy(Role::Dead);
    Ok(())
}

/// Replaces the voter that is dead or stopped, or else any.
pub fn replace(life: &mut Life<'_>) -> Done {
    life.need_store()?;
    life.settle()?;
    let away = life.with_role(Role::Dead).pop().or(life.stopped());
    let old = away.unwrap_or_else(|| life.any_running());
    let running = life.running();
    let member = running[usize::from(running[0] == old)];
    let new = join(life, member, true)?;
    life.insist(
        member,
        &format!("cluster replace {} --by {}", life.nodes[old].id, life.nodes[new].id),
    )?;
    life.nodes[old].destroy(Role::Aside);
    await_voters(life, new)
}

/// One voter loses an archive setting, and is asked to lead.
pub fn odd_setting(life: &mut Life<'_>) -> Done {
    let n = life.any_running();
    let names: &[&str] = match life.is(State::ArchiveFirst) && life.one_in(2) {
        true => &["archive_first"],
        false => &["archive", "archive_first", "archive_keep", "archive_key_file"],
    };
    life.stop(&[n])?;
    life.nodes[n].settings.retain(|name, _| !names.contains(name));
    if names.contains(&"archive") {
        // Without the setting, the member would stop itself as soon as it has caught up.
        life.nodes[n].settings.insert("archive", "none".to_owned());
    }
    life.spawn(n)?;
    if let Some(refusal) = life.outcome_of_start(n)? {
        if !refusal.split_once("hint:").is_some_and(|(_, hint)| hint.contains("`archive")) {
            return Err(refused("serve", &refusal).into());
        }
        life.nodes[n].settings = life.settings.clone();
        return life.start(&[n]);
    }
    let line = format!("cluster transfer {} --server unix:keys/operator.sock", life.nodes[n].id);
    life.run(n, &line)?;
    let wait = if life.cannot_sign() { "appended" } else { "published" };
    life.put(n, 10, wait)?;
    life.settle()
}
