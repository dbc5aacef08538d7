// SPDX-License-Identifier: Apache-2.0
export { Client } from "./client.js";
export { CallError, ConfigError, ErrorReply, MargayError, Postpone, Reject, Retry, } from "./errors.js";
