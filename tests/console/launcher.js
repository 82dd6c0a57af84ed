// Starts and stops the processes of the tests that need real nodes.

import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';

import { eventually } from './browser.js';

const TIMEOUT_MS = 120_000;

/** Returns free addresses. Each node must know those of the others before it starts. @param {number} count */
export async function freeAddresses(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => once(server, 'listening')));
  const ports = servers.map((server) => /** @type {import('node:net').AddressInfo} */ (server.address()).port);
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports.map((port) => `127.0.0.1:${port}`);
}

/**
 * Starts a program, and collects its standard output and standard error.
 * @param {string} program
 * @param {string[]} [args]
 * @param {{ cwd?: string, env?: NodeJS.ProcessEnv }} [options]
 */
export function launch(program, args = [], options = {}) {
  const child = spawn(program, args, { ...options, stdio: ['ignore', 'pipe', 'pipe'] });
  const ended = once(child, 'close');
  let output = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding('utf8').on('data', (text) => (output += text));
  }

  return {
    output: () => output,
    /** Waits for a match in the output after the offset `from`, and returns its groups. @param {RegExp} pattern */
    prints: (pattern, from = 0) => eventually(() => {
      const match = pattern.exec(output.slice(from));
      assert(match, `${program} has not printed ${pattern}:\n${output}`);
      return match.slice(1);
    }, TIMEOUT_MS),
    /** Sends a signal, and waits until the process has exited. @param {NodeJS.Signals} [signal] */
    kill(signal = 'SIGKILL') {
      child.kill(signal);
      return ended;
    },
  };
}
