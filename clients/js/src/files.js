// Files, in Node and Deno. Browsers have none: there a caller gives an object with `load` and `store`.
import { InvalidArgument } from './errors.js';

/** A module of Node's, without an import that bundlers for browsers would stumble over. */
export function builtin(name) {
  const found = globalThis.process?.getBuiltinModule?.(name);
  if (found) return found;
  throw new InvalidArgument('this needs files or sockets, which Node.js and Deno have, and browsers do not');
}

/** Keeps one text in a file, which is replaced as a whole. */
export function fileStore(path) {
  const { readFile } = builtin('node:fs/promises');
  return {
    async load() {
      try {
        return await readFile(path, 'utf8');
      } catch (error) {
        if (error.code === 'ENOENT') return null;
        throw error;
      }
    },
    store: (text) => replaceFile(path, text),
    storeArchived: (text) => replaceFile(`${path}.archived`, text),
  };
}

/** Replaces a file as a whole, or not at all. `content` is text, or yields the bytes piece by piece. */
export async function replaceFile(path, content, mode = 0o666) {
  const { open, rename, rm } = builtin('node:fs/promises');
  const temporary = `${path}.${crypto.randomUUID()}.tmp`;
  try {
    const file = await open(temporary, 'wx', mode);
    try {
      for await (const piece of typeof content === 'string' ? [content] : content) await file.writeFile(piece);
      await file.sync();
    } finally {
      await file.close();
    }
    // Crash here: the old file is in place. The next start uses its text.
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    throw error;
  }
}
