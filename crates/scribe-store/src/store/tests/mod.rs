//! Tests of the whole store, compared with a simple model.

mod columns;
mod compression;
mod crash;
mod damage;
mod erasing;
mod install;
mod model;
mod repair;
mod restore;
mod running_root;
mod unreadable;
mod views;
