// SPDX-License-Identifier: Apache-2.0
import { backoffMs } from "./attempts.js";
import { blameOf, MargayError, recode } from "./errors.js";
import { KeepAlive } from "./keep-alive.js";
import { checkMs, checkOptions, signalOf } from "./options.js";
import { failedItems, fitting, isDeliberate, lostOutcome, outcomeOf, replyWith, } from "./outcomes.js";
import { randomHex } from "./producers.js";
import { Rate } from "./rate.js";
import { Message, toBytes } from "./records.js";
import { groupNames } from "./settings.js";
import { after, onAbort, sleep } from "./signals.js";
import { StartWindow } from "./starts.js";
import { uncaughtExceptions } from "./uncaught.js";
import { DeadLetters } from "./worker-log.js";
const maxBatch = 1000; // the gateway's limit for a receive and for a settlement
const maxInFlight = 4; // requests that settle, and as many that extend
const maxNameBytes = 64;
const defaultGraceMs = 25_000; // it ends before the 30 s that Kubernetes allows a pod
const minGraceMs = 20; // a handler that stops its worker while it throws must get to fail its attempt
const prefetchMs = 250; // amount of work that is fetched ahead, at the recent pace
const maxIdleMs = 1000; // time that a message waits for a handler before other workers get it
const settleLingerMs = 50; // time that results wait for a settlement in flight
// How long a failed settlement is retried. Unless the worker is stopping, it is then sent again for as
// long as its claims can last, because an expiry would cost each message an attempt.
const settleForMs = 10_000;
const yieldEveryMs = 10; // handlers that never wait must not block the requests
const suspectPollMs = 1000; // after which a busy worker checks whether another has taken a suspect
// A stopping worker waits for its receive. If it aborted that, the messages in the response would
// stay claimed and lose an attempt.
const receiveWait = "1s";
const deleted = "the group was deleted while this worker ran, so messages may have been missed";
const workerNames = {
    concurrency: true,
    createGroup: true,
    rate: true,
    name: true,
    timeLimitMs: true,
    replyWithResult: true,
    signal: true,
};
function processName() {
    // An import of that module would fail in a browser.
    const host = globalThis.process?.getBuiltinModule?.("node:os").hostname();
    if (host === undefined)
        return "browser";
    const pid = `/${process.pid}`;
    return host.replace(/[^!-~]/g, "?").slice(0, maxNameBytes - pid.length) + pid;
}
/** When the message has expired, or its claim may have, as after a blocked event loop. */
const startBy = (claim) => Math.min(claim.expires, claim.received + 2 * claim.extendEveryMs);
const extensionOf = ({ receipt }) => ({ receipt, action: "extend" });
// A suspect, a message that may be crashing its workers, runs alone:
//
// 1. A receive says whether the worker is busy, and the gateway then withholds suspects.
// 2. If one is waiting, the worker stops receiving until it is idle, or for suspectPollMs.
// 3. An idle worker gets the suspect as the only message, and receives no more until it is idle.
//
// A crash costs an attempt of exactly the messages that the broker knows as started:
//
// 1. A receive says how many more messages fit in the start window. The others arrive prefetched.
// 2. A prefetched message runs only after an extension, which the worker sends with its results once the
//    message is in the window. No other extension may include it.
// 3. For a message on demand, the worker sends that extension only if a handler is free. Nothing else
//    takes that handler's place until the message's settlement has had a response.
// 4. While jobs are on demand, the worker fetches a successor for each handler. One request then settles a
//    job and starts the next.
//
// A throttle counts the messages that workers hold, and the times of their deliveries. So while a group has
// one, the worker holds no message for which it has no free handler.
/** Calls a handler for a group's messages. See `Queue.worker`. */
export class Worker {
    #session;
    #path;
    #log;
    #dead;
    #handler;
    #concurrency;
    #name;
    #rate;
    #timeLimitMs;
    #replies;
    #signal;
    #keepAlive;
    #window;
    #create;
    #joined = false; // a receive has succeeded, so the group has existed
    #claims = new Map(); // waiting or running, by receipt
    #waiting = [];
    #unasked = new Set(); // prefetched, with no extension in flight
    #unconfirmed = new Set(); // receipts of finished messages that were on demand
    #results = [];
    #active = { runners: 0, handlers: 0, receives: 0, settlements: 0, extensions: 0 };
    #at = { receive: 0, settled: 0, paced: 0, extend: Infinity, wake: Infinity };
    #pausedUntil = 0; // for a suspect; being idle ends the pause
    #pace = 0; // messages finished in about the last prefetchMs
    #backlog = false; // whether the latest receive got all that it asked for
    #successors = false; // whether step 4 applies
    #throttled = false; // the latest messages came from a group with a throttle
    #failures = 0; // consecutive, of receives
    // Receives share a key until one succeeds, so the gateway releases what the others got.
    #retryKey = randomHex();
    #retries = 0;
    #abandonAt; // set once the worker is stopping
    #error; // why the worker stopped by itself
    #running;
    #wake = () => { };
    constructor(session, path, log, handler, options, span) {
        checkOptions("worker", options, workerNames);
        for (const [name, value] of Object.entries(options)) {
            if (value !== undefined && Object.hasOwn(groupNames, name) && !(name in workerNames)) {
                throw new TypeError(`worker: "${name}" is a setting of the group: pass it to createGroup`);
            }
        }
        this.#session = session;
        this.#path = path;
        this.#log = log;
        this.#dead = new DeadLetters(session, path, log);
        this.#keepAlive = new KeepAlive(session, path);
        this.#handler = span ? (message) => span(message, () => handler.call(this, message)) : handler;
        this.#name = options.name ?? processName();
        this.#concurrency = options.concurrency ?? 1;
        this.#window = new StartWindow(this.#concurrency);
        this.#create = options.createGroup ?? false;
        this.#replies = options.replyWithResult ?? false;
        this.#signal = options.signal;
        this.#timeLimitMs = options.timeLimitMs ?? Infinity;
        if (typeof this.#timeLimitMs !== "number" || !(this.#timeLimitMs > 0)) {
            throw new RangeError(`timeLimitMs ${this.#timeLimitMs}: want a positive number of milliseconds`);
        }
        if (options.rate !== undefined)
            this.#rate = new Rate(options.rate);
        if (!Number.isInteger(this.#concurrency) || this.#concurrency < 1) {
            throw new RangeError(`concurrency ${this.#concurrency}: want at least 1`);
        }
        if (typeof this.#name !== "string" ||
            !this.#name ||
            toBytes(this.#name).length > maxNameBytes) {
            throw new RangeError(`name "${this.#name}": want a text of 1 to ${maxNameBytes} bytes`);
        }
        if (typeof handler !== "function")
            throw new TypeError("the handler must be a function");
        if (/GeneratorFunction/.test(Object.prototype.toString.call(handler))) {
            throw new TypeError("the handler must not yield: its messages would be acked unprocessed");
        }
    }
    /** Works until {@link stop}, a signal or a lasting error, and then stops cleanly. */
    run(options) {
        const signals = [this.#signal, signalOf("run", options)];
        if (signals.some((signal) => signal?.aborted))
            void this.stop();
        const listening = signals.map((signal) => onAbort(signal, () => void this.stop()));
        this.#running ??= this.#dispatch();
        // `stop` marks that promise as handled, which a derived one would not be.
        if (!signals.some(Boolean))
            return this.#running;
        return this.#running.finally(() => {
            for (const unlisten of listening)
                unlisten();
        });
    }
    /**
     * Resolves once the running handlers have finished and everything is settled. Messages that have
     * not started are released. So are those whose handlers outlast `graceMs`, 25 s by default, unless
     * the process had an uncaught exception while they ran: they then use an attempt. A handler that
     * calls it must not wait for it.
     */
    async stop(options = {}) {
        // As a listener, it is given a signal's name or an event instead.
        const meant = options?.constructor === Object || typeof options === "number";
        if (meant)
            checkOptions("stop", options, { graceMs: true });
        const graceMs = options?.graceMs ?? defaultGraceMs;
        checkMs("graceMs", graceMs);
        const abandonAt = performance.now() + Math.max(graceMs, minGraceMs);
        this.#abandonAt = Math.min(this.#abandonAt ?? Infinity, abandonAt);
        this.#wake();
        await this.#running?.catch(() => { }); // run reports it
    }
    get #stopping() {
        return this.#abandonAt !== undefined;
    }
    /** Whether a crash would cost a message an attempt, or a handler could still cause one. */
    get #busy() {
        const { handlers, settlements } = this.#active;
        return this.#claims.size + this.#results.length + handlers + settlements > 0;
    }
    async #dispatch() {
        const active = this.#active;
        let starved = false;
        for (;;) {
            const woken = new Promise((resolve) => {
                this.#wake = resolve;
            });
            const now = performance.now();
            this.#at.wake = now + 60_000;
            // If waiting for the network lowered the pace, a distant worker would never fetch ahead.
            if (!starved)
                this.#pace *= Math.exp((this.#at.paced - now) / prefetchMs);
            this.#at.paced = now;
            this.#release(now);
            if (this.#rate)
                this.#startDue(this.#rate, now);
            if (this.#pausedUntil > 0 && this.#reached(this.#pausedUntil, now))
                this.#pausedUntil = 0;
            this.#extendDue(now);
            this.#settleDue(now);
            const wanted = Math.min(this.#wanted(), this.#startable(now));
            if (wanted > 0 && this.#reached(this.#at.receive, now))
                void this.#receive(wanted);
            if (this.#dead.due)
                void this.#dead.query().then(() => this.#wake());
            if (this.#reached(this.#log.periodEnd, now))
                this.#log.endPeriod();
            const requests = active.receives + active.settlements + active.extensions;
            const unfinished = this.#claims.size + this.#results.length + requests;
            if (this.#stopping && unfinished === 0 && !this.#dead.busy)
                break;
            if (this.#reached(this.#keepAlive.due, now)) {
                void this.#keepAlive.send(now).then(() => this.#wake());
            }
            starved = this.#backlog && active.receives > 0 && active.handlers + this.#unasked.size === 0;
            const timer = setTimeout(this.#wake, this.#at.wake - now);
            await woken;
            clearTimeout(timer);
        }
        this.#keepAlive.end();
        this.#log.endPeriod();
        if (this.#error)
            throw this.#error;
    }
    /** Reports whether a time has come, and otherwise arranges to wake then. */
    #reached(at, now) {
        if (now < at)
            this.#at.wake = Math.min(this.#at.wake, at);
        return now >= at;
    }
    #record(claim, outcome) {
        if (claim.prefetched)
            this.#unasked.delete(claim);
        if (!this.#claims.delete(claim.receipt))
            return; // the claim was lost
        const { gateway, receipt } = claim;
        const until = performance.now() + 3 * claim.extendEveryMs;
        const { id, attempt } = claim.message;
        this.#results.push({ gateway, item: { receipt, ...outcome }, until, id, attempt });
    }
    /** Returns the next message to start, if any. It releases those that are too late. */
    #take() {
        if (this.#active.handlers + this.#unconfirmed.size >= this.#concurrency)
            return undefined;
        for (let claim = this.#waiting[0]; claim && !claim.prefetched; claim = this.#waiting[0]) {
            this.#waiting.shift();
            if (!this.#claims.has(claim.receipt))
                continue;
            if (performance.now() < startBy(claim))
                return claim;
            this.#record(claim, { action: "release" }); // the broker decides whether it has expired
            this.#wake();
        }
        return undefined;
    }
    #release(now) {
        // These were fetched ahead before the worker knew of the throttle.
        const kept = this.#throttled ? this.#concurrency - this.#active.handlers : Infinity;
        for (const claim of this.#waiting.splice(kept))
            this.#record(claim, { action: "release" });
        for (let claim = this.#waiting[0]; claim; claim = this.#waiting[0]) {
            const asked = claim.prefetched && !this.#unasked.has(claim); // it waits only for the network
            const idle = !asked && this.#reached(claim.received + maxIdleMs, now);
            if (!idle && !this.#stopping)
                break;
            this.#successors = false; // the handlers have slowed down
            this.#waiting.shift();
            this.#record(claim, { action: "release" });
        }
        if (!this.#reached(this.#abandonAt ?? Infinity, now))
            return;
        for (const claim of this.#claims.values()) {
            this.#log.write("lost claims", `stopping without the handler of message ${claim.message.id}`);
            const suspected = (claim.uncaught ?? Infinity) < uncaughtExceptions();
            this.#record(claim, suspected ? lostOutcome : { action: "release" });
            claim.lost.abort();
        }
    }
    /** Starts waiting messages as the rate allows. */
    #startDue(rate, now) {
        while (this.#waiting.length > 0 && this.#active.handlers < this.#concurrency) {
            if (this.#stopping || !this.#reached(rate.nextStart, now))
                return;
            const claim = this.#take();
            if (!claim)
                return;
            rate.start(now);
            void this.#handle(claim).then(() => this.#wake());
        }
    }
    /** Returns how many more messages can start soon. The rest are left to other workers. */
    #startable(now) {
        if (!this.#rate)
            return Infinity;
        this.#reached(this.#rate.nextStart - prefetchMs / 2, now);
        return this.#rate.startsWithin(prefetchMs, now) - this.#waiting.length;
    }
    /** Returns the number of messages to receive now. */
    #wanted() {
        if (this.#active.receives > 0 || this.#stopping || this.#results.length >= 2 * maxBatch) {
            return 0;
        }
        if (this.#pausedUntil > 0 && this.#busy)
            return 0;
        const ahead = Math.min(Math.floor(this.#pace), 2 * maxBatch);
        const free = this.#concurrency - this.#active.handlers - this.#waiting.length;
        if (this.#throttled)
            return Math.min(free, maxBatch);
        // Few large receives cost less than many small ones.
        let wanted = this.#waiting.length > ahead / 2 ? 0 : free + ahead;
        if (this.#successors)
            wanted = Math.max(wanted, free + this.#concurrency);
        return Math.min(wanted, maxBatch);
    }
    async #receive(max) {
        this.#active.receives++;
        const window = this.#window.size - this.#active.handlers - this.#waiting.length;
        const query = [
            ["max", max],
            ["wait", receiveWait],
            ["create", String(this.#create)],
            ["busy", this.#busy ? "true" : undefined],
            ["worker", this.#name],
            ["start_window", Math.min(Math.max(window, 0), max)],
            ["retry_key", this.#retryKey],
        ];
        const sent = performance.now();
        const queryOf = () => [...query, ["retry", this.#retries++]];
        try {
            const reply = await this.#session.send({
                method: "POST",
                path: `${this.#path}/receive`,
                queryOf,
                retryForMs: 1000, // the worker does the later retries, so that a stop need not wait
                bounded: true,
            });
            const list = reply.json();
            this.#backlog = list.items.length === max;
            this.#retryKey = randomHex(); // another receive with that key would release these messages
            this.#hold(list, reply, sent);
            this.#failures = 0;
            this.#create = false; // a group that is deleted later must stay deleted
            this.#joined = true;
            this.#keepAlive.received(sent);
        }
        catch (error) {
            this.#receiveFailed(error);
        }
        this.#active.receives--;
        this.#wake();
    }
    #receiveFailed(error) {
        if (error instanceof MargayError) {
            error.mayHaveHappened = false; // nothing was written
            if (error.retryable && this.#session.gateways.reached) {
                this.#log.write("failed requests", `receive failed; retrying: ${error}`);
                const pause = Math.max(error.retryAfterMs, backoffMs(++this.#failures));
                this.#at.receive = performance.now() + pause;
                return;
            }
            if (this.#joined && ["not_found", "deleted"].includes(error.code) && !blameOf(error)) {
                recode(error, error.code, deleted); // programs match the code
            }
        }
        this.#error = error;
        void this.stop();
    }
    #hold(list, { gateway, began }, sent) {
        const received = performance.now();
        const pauses = { waiting: received + suspectPollMs, delivered: Infinity };
        this.#pausedUntil = list.suspect ? pauses[list.suspect] : 0;
        if (list.items.length > 0)
            this.#throttled = list.has_throttle ?? false;
        const extendAt = began + list.expires_in_ms / 3; // claims age while a slow link delivers them
        const extendEveryMs = list.ack_wait_ms / 3;
        this.#at.extend = Math.min(this.#at.extend, extendAt);
        for (const data of list.items) {
            const lost = new AbortController();
            const prefetched = data.prefetched ?? false;
            const claim = {
                message: new Message(data, lost),
                receipt: data.receipt,
                gateway,
                lost,
                received,
                extendAt: prefetched ? Infinity : extendAt,
                extendEveryMs,
                // It counts from the request, so no delay of the response can prolong it.
                expires: sent + (data.start_within_ms ?? Infinity),
                prefetched,
                onDemand: data.on_demand ?? false,
            };
            this.#claims.set(claim.receipt, claim);
            this.#waiting.push(claim);
            if (prefetched)
                this.#unasked.add(claim);
        }
        this.#addRunners();
    }
    #addRunners() {
        if (this.#rate)
            return; // the dispatcher starts them
        const idle = Math.min(this.#concurrency - this.#active.runners, this.#waiting.length);
        for (let i = 0; i < idle; i++)
            void this.#handleWaiting();
    }
    async #handleWaiting() {
        this.#active.runners++;
        let yieldAt = performance.now() + yieldEveryMs;
        while (!this.#stopping) {
            const claim = this.#take();
            if (!claim)
                break;
            await this.#handle(claim);
            if (performance.now() >= yieldAt && this.#waiting.length > 0) {
                await sleep(0);
                yieldAt = performance.now() + yieldEveryMs;
            }
        }
        this.#active.runners--;
        this.#wake();
    }
    async #handle(claim) {
        const { message } = claim;
        this.#active.handlers++;
        claim.uncaught = uncaughtExceptions();
        const limited = this.#timeLimitMs < Infinity;
        const began = performance.now();
        // A timer must not keep the process alive for a handler that `stop` has abandoned.
        const timer = limited ? after(this.#timeLimitMs, () => this.#overrun(claim)) : undefined;
        timer?.unref?.();
        let outcome = { action: "ack" };
        try {
            const result = await this.#handler(message);
            if (this.#replies)
                outcome = replyWith(result);
        }
        catch (failure) {
            outcome = outcomeOf(failure);
            // A rejection is logged as a dead letter once it is stored, and a lost claim has been logged.
            if (outcome.action === "nack" && !message.signal.aborted) {
                this.#logFailure(message, outcome.reason, isDeliberate(failure) ? undefined : failure);
            }
        }
        clearTimeout(timer);
        const tookMs = performance.now() - began;
        this.#window.finished(tookMs);
        this.#successors = claim.onDemand && tookMs < maxIdleMs; // or they would be released
        if (claim.onDemand && this.#claims.has(claim.receipt))
            this.#unconfirmed.add(claim.receipt);
        // A handler that blocks the event loop returns before its timer can fire.
        if (tookMs > this.#timeLimitMs)
            this.#overrun(claim);
        else
            this.#record(claim, outcome);
        this.#active.handlers--;
        this.#pace++;
        const results = this.#results.length;
        if (results <= 1 || results === maxBatch || this.#wanted() > 0)
            this.#wake();
    }
    #logFailure({ id, attempt }, reason, cause) {
        const detail = cause === undefined ? `: ${reason}` : ""; // a cause has that text already
        this.#log.write("failed attempts", `attempt ${attempt} of ${id} failed${detail}`, cause);
    }
    /** Fails the attempt of a handler that has exceeded its time limit. */
    #overrun(claim) {
        if (!this.#claims.has(claim.receipt))
            return;
        const ms = this.#timeLimitMs;
        const reason = `the handler exceeded its time limit of ${ms < 1000 ? `${ms}ms` : `${ms / 1000}s`}`;
        this.#logFailure(claim.message, reason);
        this.#record(claim, { action: "nack", reason });
        claim.lost.abort(new DOMException(reason, "TimeoutError"));
        this.#wake();
    }
    #extendDue(now) {
        while (this.#active.extensions < maxInFlight && this.#reached(this.#at.extend, now)) {
            const claims = [...this.#claims.values()];
            // Claims that are due soon join in, or each would get a request of its own.
            const soon = claims.filter((c) => c.extendAt <= now + c.extendEveryMs / 4);
            const due = soon.filter((c) => c.gateway === soon[0]?.gateway).slice(0, maxBatch);
            for (const claim of due)
                claim.extendAt = now + claim.extendEveryMs;
            this.#at.extend = claims.reduce((at, claim) => Math.min(at, claim.extendAt), Infinity);
            if (due[0])
                void this.#extend(due[0].gateway, due, Math.min(due[0].extendEveryMs, settleForMs));
        }
    }
    async #extend(gateway, claims, retryForMs) {
        this.#active.extensions++;
        try {
            const items = claims.map(extensionOf);
            for (const [index, code] of await this.#send(gateway, items, retryForMs)) {
                const claim = claims[index];
                // A claim that is no longer held was settled meanwhile.
                if (code !== "no_longer_owner" || !claim || !this.#claims.delete(claim.receipt))
                    continue;
                this.#log.write("lost claims", `lost the claim of message ${claim.message.id}`);
                claim.lost.abort();
            }
        }
        catch (error) {
            this.#log.write("failed requests", `extending ${claims.length} claims failed: ${error}`);
        }
        this.#active.extensions--;
        this.#wake();
    }
    #settleDue(now) {
        while (this.#active.settlements < maxInFlight) {
            const starts = this.#dueStarts(now);
            const gateway = (this.#results[0] ?? starts[0])?.gateway;
            if (gateway === undefined)
                break;
            // Results gather during a request, but one slow shard must not hold back the others.
            const gathering = this.#active.settlements > 0 && this.#results.length < maxBatch;
            if (gathering && !this.#reached(this.#at.settled + this.#lingerMs(starts), now))
                break;
            this.#at.settled = now;
            const results = this.#nextResults();
            const joining = starts.filter((claim) => claim.gateway === gateway);
            void this.#settle(gateway, results, joining.slice(0, maxBatch - results.length));
        }
    }
    /** Returns the time from a settlement in flight to the next. */
    #lingerMs(starts) {
        if (!starts.some((claim) => claim.onDemand))
            return settleLingerMs;
        // A handler is idle meanwhile. Without any pause, the first few would use up the requests.
        return Math.min(this.#window.roundTripMs / maxInFlight, settleLingerMs);
    }
    /** Removes and returns the results for one request. */
    #nextResults() {
        const batch = this.#results.splice(0, fitting(this.#results, maxBatch));
        const gateway = batch[0]?.gateway;
        this.#results = batch.filter((result) => result.gateway !== gateway).concat(this.#results);
        return batch.filter((result) => result.gateway === gateway);
    }
    /** Returns the prefetched messages to ask for, in order. */
    #dueStarts(now) {
        if (this.#unasked.size === 0 || this.#stopping)
            return [];
        let free = this.#concurrency - this.#active.handlers;
        if (this.#rate) {
            const { leadMs } = this.#window;
            this.#reached(this.#rate.nextStart - leadMs / 2, now);
            free = Math.min(free, this.#rate.startsWithin(leadMs, now));
        }
        const due = [];
        const window = this.#window.size - this.#active.handlers;
        for (const [position, claim] of this.#waiting.entries()) {
            if (position >= window)
                break;
            if (!this.#unasked.has(claim))
                continue;
            if (claim.onDemand && position >= free)
                break;
            due.push(claim);
        }
        return due;
    }
    /** Lets a prefetched message run, or drops it if its extension has a failure's code. */
    #confirmStart(claim, failure, sentAt) {
        if (!this.#claims.has(claim.receipt))
            return; // it was released meanwhile
        if (failure) {
            this.#waiting.splice(this.#waiting.indexOf(claim), 1);
            if (failure === "no_longer_owner")
                this.#claims.delete(claim.receipt); // as after a cancel
            else
                this.#record(claim, { action: "release" }); // the extension may have taken effect
            return;
        }
        claim.prefetched = false;
        claim.received = performance.now();
        claim.extendAt = sentAt + claim.extendEveryMs;
        this.#at.extend = Math.min(this.#at.extend, claim.extendAt);
    }
    /** Sends results, and with them the extensions that start prefetched messages. */
    async #settle(gateway, sent, starts) {
        this.#active.settlements++;
        for (const claim of starts)
            this.#unasked.delete(claim);
        const items = sent.map(({ item }) => item).concat(starts.map(extensionOf));
        const sentAt = performance.now();
        let failures = starts.map(() => "unavailable");
        try {
            const failed = await this.#send(gateway, items, settleForMs);
            failures = starts.map((_, i) => failed.get(sent.length + i));
            const size = failed.size - failures.filter(Boolean).length;
            if (size > 0) {
                this.#log.write("lost claims", `unconfirmed settlements: ${size}; expect redeliveries`);
            }
            for (const [index, result] of sent.entries()) {
                if (!failed.has(index))
                    this.#dead.settled(result);
            }
        }
        catch (error) {
            this.#settlementFailed(sent, error);
        }
        this.#window.settled(performance.now() - sentAt);
        for (const [i, claim] of starts.entries())
            this.#confirmStart(claim, failures[i], sentAt);
        for (const { item } of sent)
            this.#unconfirmed.delete(item.receipt);
        this.#active.settlements--;
        this.#addRunners();
        this.#wake();
    }
    #settlementFailed(sent, error) {
        this.#log.write("failed requests", `settling failed, so messages may be redelivered: ${error}`);
        if (!(error instanceof MargayError) || !error.retryable || this.#stopping)
            return;
        // A request that is asked for a longer pause fails at once, so its repeats would not pause.
        if (error.retryAfterMs >= settleForMs / 2)
            return;
        this.#results.push(...sent.filter(({ until }) => performance.now() < until));
    }
    async #send(gateway, items, retryForMs) {
        const reply = await this.#session.send({
            method: "POST",
            path: `${this.#path}/settle`,
            body: JSON.stringify({ items }),
            headers: { "Content-Type": "application/json" },
            retryForMs,
            gateway,
            bounded: true,
            accepts: (reply) => failedItems(reply).size > 0,
        });
        return failedItems(reply);
    }
}
