// Keys are bytes. Here a key is a string if its bytes are UTF-8, and a Uint8Array otherwise.
import { decoder, encode, fromBase64, showKey, toBase64 } from "../verify.js";

export const toBytes = (key) => (typeof key === "string" ? encode(key) : key);
export function textOf(bytes) {
  try {
    return decoder.decode(bytes);
  } catch {
    return null;
  }
}
export const keyOf = (bytes) => textOf(bytes) ?? bytes;
export const toBase64Url = (key) => toBase64(toBytes(key)).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");

/** From `{"key"}` or `{"key_base64"}`, or the same with another name. */
export const given = (object, name = "key") => object[name] ?? fromBase64(object[`${name}_base64`]);
/** As `scribe` shows it: characters that would let a key pass for another are escaped. */
export const shown = (key) => showKey(toBytes(key));

/** The folders above a key, outermost first: `a/b/c` is in `a/` and `a/b/`. */
export function folders(key) {
  const bytes = toBytes(key);
  return Array.from(bytes.keys()).filter((at) => bytes[at] === 47).map((at) => keyOf(bytes.slice(0, at + 1)));
}
/** What a key is called inside a folder. */
export const within = (key, folder) => keyOf(toBytes(key).slice(toBytes(folder).length));

// Addresses of this page. Keys that are not text stand in them as base64url, and say so.
function link(path, key, query) {
  const found = new URLSearchParams(Object.entries(query).filter(([, value]) => value || value === 0));
  if (typeof key !== "string") found.set("key_encoding", "base64url");
  return `#/${path}${found.size ? `?${found}` : ""}`;
}
const written = (key) => (typeof key === "string" ? key : toBase64Url(key));
export const keyLink = (key, query = {}) => link(`key/${encodeURIComponent(written(key))}`, key, query);
export const appendLink = (key, query = {}) => link(`append/${encodeURIComponent(written(key))}`, key, query);
/** An empty parameter is left out. A list repeats its name, and may have empty texts. */
export function pageLink(name, query) {
  const pairs = Object.entries(query).flatMap(([key, value]) => (value ? [value].flat().map((one) => [key, one]) : []));
  return `#/${name}${pairs.length ? `?${new URLSearchParams(pairs)}` : ""}`;
}
export const folderLink = (folder, query = {}) => link("keys", folder, { prefix: written(folder), ...query });
export function routeKey(text, query) {
  if (!query.get("key_encoding")) return text;
  return keyOf(fromBase64(text.replaceAll("-", "+").replaceAll("_", "/") + "=".repeat(-text.length & 3)));
}
