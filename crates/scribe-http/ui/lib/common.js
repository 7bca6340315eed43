// What most pages need, so that each names it once.
export { html, nothing, render } from "../vendor/lit-html.js";
export * from "./api.js";
export * from "./format.js";
export * from "./keys.js";
export * from "./log.js";
export * from "./parts.js";
export * from "./trust.js";
export * from "./who.js";
