// Requests to a node whose certificate comes from a CA that is known by its fingerprint alone. Node and Deno only.
import { builtin } from './files.js';
import { sha256, toHex } from './verify.js';

/** The certificate with this SHA-256 in the chain that the server shows. Nothing is sent to it. */
async function findCa(url, fingerprint, signal) {
  const { connect } = builtin('node:tls'), { hostname, port } = new URL(url), host = hostname.replace(/^\[|\]$/g, '');
  const socket = connect({ host, port: port || 443, rejectUnauthorized: false, servername: /^[\d.]+$|:/.test(host) ? '' : host });
  try {
    await new Promise((done, fail) => {
      signal.addEventListener('abort', () => fail(signal.reason), { once: true });
      socket.once('secureConnect', done).once('error', fail).setTimeout(12_000, () => fail(new Error('no answer to the TLS handshake')));
    });
    let certificate = socket.getPeerCertificate(true);
    while (toHex(sha256(certificate.raw)) !== fingerprint) {
      const issuer = certificate.issuerCertificate;
      if (!issuer?.raw || issuer === certificate) {
        throw Object.assign(new Error('its certificate is not from the CA with the given fingerprint'), { code: 'CERT_OTHER_CA' });
      }
      certificate = issuer;
    }
    return `-----BEGIN CERTIFICATE-----\n${certificate.raw.toString('base64').replace(/.{64}/g, '$&\n')}\n-----END CERTIFICATE-----\n`;
  } finally {
    socket.destroy();
  }
}

/** As `fetch`, but only certificates count whose chain ends in the CA with this fingerprint. */
export function pinnedFetch(fingerprint) {
  const { Agent, request } = builtin('node:https'), { Readable } = builtin('node:stream');
  let agent;
  return async (url, { method, headers, body, signal }) => {
    // From here on Node checks names, dates and signatures as always, with this CA as the only one.
    agent ??= new Agent({ ca: await findCa(url, fingerprint, signal), keepAlive: true });
    const length = body && { 'content-length': body.length };
    const message = await new Promise((done, fail) => {
      request(url, { method, headers: { ...headers, ...length }, agent, signal }, done).once('error', fail).end(body);
    });
    const empty = [204, 304].includes(message.statusCode);
    return new Response(empty ? null : Readable.toWeb(message), { status: message.statusCode, headers: message.headers });
  };
}
