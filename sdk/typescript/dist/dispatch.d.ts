import type { Dispatcher } from "./agents.js";
import type { Outgoing } from "./exchange.js";
import { Reply } from "./reply.js";
export declare function dispatch(dispatcher: Dispatcher, request: Outgoing): Promise<Reply>;
