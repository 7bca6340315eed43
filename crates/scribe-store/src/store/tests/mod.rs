//! Tests of the whole store, compared with a simple model.

mod columns;
mod crash;
mod damage;
mod erasing;
mod install;
mod model;
mod packing;
mod repair;
mod restore;
mod running_root;
mod unreadable;
mod views;
