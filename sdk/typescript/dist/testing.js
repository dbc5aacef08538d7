// SPDX-License-Identifier: Apache-2.0
import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { readContext } from "./context.js";
import { connect } from "./node.js";
import { checkStrictly } from "./options.js";
const startTimeoutMs = 60_000;
const maxLog = 8 << 10; // characters of the server's log that are kept for an error
function isolatedEnv(home) {
    const kept = Object.entries(process.env).filter(([name]) => !/^(MARGAY|XDG)_/.test(name));
    const homes = ["HOME", "USERPROFILE", "APPDATA", "LOCALAPPDATA"].map((name) => [name, home]);
    return Object.fromEntries([...kept, ...homes]);
}
/**
 * Starts `margay serve` on free loopback ports, with its data in a temporary directory. `binary` is
 * the server; the default is `margay` in PATH. The node reads none of the user's settings, and
 * leaves their contexts alone.
 */
export async function startNode(options = {}) {
    checkStrictly("startNode", options, { binary: true });
    const { binary = "margay" } = options;
    const program = basename(binary) === binary ? binary : resolve(binary);
    const home = mkdtempSync(join(tmpdir(), "margay-"));
    const ports = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    const child = spawn(program, ["serve", "--data", "data", "--output", "json", ...ports], {
        cwd: home,
        env: isolatedEnv(home),
        stdio: ["ignore", "pipe", "pipe"],
    });
    let log = "";
    const note = (text) => {
        log = (log + text).slice(-maxLog);
    };
    child.on("error", (error) => note(`${error.message}; install Margay's server`));
    child.stderr.on("data", note);
    const closed = new Promise((done) => child.once("close", () => done(undefined)));
    const remove = () => rmSync(home, { recursive: true, force: true, maxRetries: 5 });
    const atExit = () => {
        child.kill("SIGKILL");
        remove();
    };
    process.once("exit", atExit);
    const stop = async () => {
        process.off("exit", atExit);
        for (const handle of [child, child.stdout, child.stderr])
            handle.ref();
        child.kill("SIGKILL");
        await closed;
        remove();
    };
    const deadline = setTimeout(() => child.kill("SIGKILL"), startTimeoutMs);
    try {
        const line = new Promise((done) => createInterface(child.stdout).once("line", done));
        const ready = await Promise.race([line, closed]);
        if (!ready)
            throw new Error(`start a node: ${binary} did not become ready: ${log}`);
        const url = JSON.parse(ready).http;
        const context = join(home, "data", "context.yaml");
        const token = readContext(context).api_key;
        // A node that a test forgets to stop must not keep the process running.
        for (const handle of [child, child.stdout, child.stderr])
            handle.unref();
        // Each of the others would override the context, so empty ones hide those of a real cluster.
        const env = { MARGAY_CONTEXT: context, MARGAY_ADDRESS: "", MARGAY_TOKEN: "", MARGAY_CA: "" };
        return { url, env, stop, connect: (given) => connect({ context, url, token, ...given }) };
    }
    catch (error) {
        await stop();
        throw error;
    }
    finally {
        clearTimeout(deadline);
    }
}
