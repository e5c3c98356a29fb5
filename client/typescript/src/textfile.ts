// Reading the small text files that hold a client's credentials.

import { fs, os, path } from "./node";

const MAX_FILE_BYTES = 1 << 20;
/** A longer value is more likely a key in base64 than a path. */
const MAX_QUOTED_PATH_BYTES = 255;
/** A secret may stand in the quotes that "docker --env-file" keeps. A part of a longer name does not count. */
const SECRET_OR_PEM = /(?<![\w-])hf_[\w-]{43}(?![\w-])|-----BEGIN/;

/** The tag and the length of an ASN.1 sequence, in hexadecimal. */
const DER_SEQUENCE = "30([0-7].|81..|82....)";
const DER_FORMATS = [
  // The inner sequence starts with the version or, in version 1, with the serial number.
  { start: new RegExp(`^${DER_SEQUENCE}${DER_SEQUENCE}(a003|02)`), kind: "certificate", command: "x509" },
  // PKCS #1, PKCS #8 and SEC 1 start with the version 0 or 1.
  { start: new RegExp(`^${DER_SEQUENCE}02010[01]`), kind: "private key", command: "pkey" },
];

/** Returns a path that errors may quote. Refuses a value that may be a secret, unless a file has that name. */
export function absolutePath(value: string): string {
  const file = path.resolve(value.replace(/^~(?=\/)/, () => os.homedir()));
  const mayBeSecret = new TextEncoder().encode(value).length > MAX_QUOTED_PATH_BYTES || SECRET_OR_PEM.test(value);
  if (!mayBeSecret) return file;

  try {
    fs.statSync(file);
    return file;
  } catch (error) {
    // Node's error has the name in its message, stack and path, so it cannot be the cause.
    const { code, errno, syscall } = error as NodeJS.ErrnoException;
    const message = "cannot open the file (name omitted, because it may be a secret); "
      + "give the path of a file, not its contents";
    throw Object.assign(new Error(message), { code, errno, syscall });
  }
}

/** Recognizes UTF-16 by its byte-order mark, or by the zero byte of an ASCII character. */
function detectEncoding(bytes: Uint8Array): string {
  if (bytes[0] === 0xfe || bytes[0] === 0) return "utf-16be";
  if (bytes[0] === 0xff || bytes[1] === 0) return "utf-16le";
  return "utf-8";
}

/** Reads a text file as editors and shells save it: also with byte-order marks, with CRLF or in UTF-16. */
export function readText(file: string): string {
  const stats = fs.statSync(file);
  if (stats.isDirectory() || stats.isCharacterDevice() || stats.size > MAX_FILE_BYTES) {
    throw new Error(`${file} is not a small text file; check the path`);
  }

  const bytes = fs.readFileSync(file);
  const der = DER_FORMATS.find(({ start }) => start.test(bytes.toString("hex", 0, 16)));
  if (der) {
    throw new Error(`${file} is a ${der.kind} in DER format; `
      + `make a PEM copy with "openssl ${der.command} -inform DER -in FILE -out COPY"`);
  }

  let text: string;
  try {
    text = new TextDecoder(detectEncoding(bytes), { fatal: true }).decode(bytes);
  } catch (cause) {
    throw new Error(`${file} is not a text file in UTF-8 or UTF-16; check the path`, { cause });
  }
  // Files that were concatenated have a byte-order mark at the start of each part.
  return text.replace(/\r\n?/g, "\n").replace(/^\ufeff+/gm, "");
}
