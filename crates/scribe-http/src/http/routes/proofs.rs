//! `GET /v1/proofs/inclusion` and `GET /v1/proofs/consistency`: RFC 6962 proofs as JSON.
//!
//! The root hashes in the answers are unsigned: only a checkpoint makes them trustworthy.

use axum::extract::{Request, State};
use scribe_client::wire::{ConsistencyProof, InclusionProof};
use scribe_proof::index::{LeafIndex, TreeSize};

use super::convert::hexes;
use crate::http::app::App;
use crate::http::reply::error::{ApiError, Reply, json_reply};
use crate::http::request::query::{Parameters, Query};
use crate::world::blocking;

/// `GET /v1/proofs/inclusion?index=&tree_size=`
pub(crate) async fn inclusion(State(app): State<App>, request: Request) -> Reply {
    let query = Query::with_consistency(request.uri().query(), Parameters::of(&request))?;
    let index = LeafIndex::new(query.required_number("index")?);
    let size = tree_size(&app, query.number("tree_size")?).await?;
    if !size.contains(index) {
        return Err(ApiError::invalid_argument(format!(
            "index is {index}, allowed are indexes below the tree size {size}"
        )));
    }
    let node = app.node.clone();
    let proof = blocking::run(move || -> Result<InclusionProof, ApiError> {
        let (leaf_hash, hashes) = node.components().reading.inclusion(index, size)?;
        Ok(InclusionProof {
            index: index.get(),
            tree_size: size.get(),
            leaf_hash: leaf_hash.into(),
            root_hash: node.base().root_at(size)?.into(),
            hashes: hexes(&hashes),
        })
    })
    .await??;
    Ok(json_reply(&proof))
}

/// `GET /v1/proofs/consistency?old=&new=`
pub(crate) async fn consistency(State(app): State<App>, request: Request) -> Reply {
    let query = Query::with_consistency(request.uri().query(), Parameters::of(&request))?;
    let old = TreeSize::new(query.required_number("old")?);
    let new = tree_size(&app, query.number("new")?).await?;
    if old > new {
        return Err(ApiError::invalid_argument(format!(
            "old is {old}, allowed are tree sizes up to new, which is {new}"
        )));
    }
    let node = app.node.clone();
    let proof = blocking::run(move || -> Result<ConsistencyProof, ApiError> {
        // A tree always extends the empty tree and itself: the proof is empty (RFC 9162, 2.1.4).
        let hashes = if old.is_empty() || old == new {
            Vec::new()
        } else {
            node.components().reading.consistency(old, new)?
        };
        Ok(ConsistencyProof {
            old_size: old.get(),
            new_size: new.get(),
            old_root_hash: node.base().root_at(old)?.into(),
            new_root_hash: node.base().root_at(new)?.into(),
            hashes: hexes(&hashes),
        })
    })
    .await??;
    Ok(json_reply(&proof))
}

/// The requested tree size, or that of the newest checkpoint, which signs its root hash.
async fn tree_size(app: &App, asked: Option<u64>) -> Result<TreeSize, ApiError> {
    match asked.map(TreeSize::new) {
        None => match app.node.checkpoint() {
            Some(published) => Ok(published.size),
            None => Err(ApiError::not_published("there is no checkpoint yet", None)),
        },
        Some(size) if size <= app.node.base().applied_size() => Ok(size),
        Some(size) => {
            let newest = app.node.base().barrier().await?;
            if size > newest {
                return Err(ApiError::beyond_end(
                    &app.node,
                    format!("tree size {size} was asked for"),
                    newest,
                ));
            }
            Ok(size)
        }
    }
}
