// SPDX-License-Identifier: Apache-2.0

import type { Reply } from "./reply.js";

/** Every response of a gateway has this header, with its time in Unix milliseconds. */
export const timeHeader = "Margay-Time";

/** What each gateway's clock says, from the headers of its responses. */
export class Clocks {
  readonly #offsets = new Map<string, number>(); // each gateway's clock, less `performance.now`

  note(gateway: string, headers: Reply["headers"], arrived: number) {
    const time = Number(headers.get(timeHeader));
    if (time) this.#offsets.set(gateway, time - arrived);
  }

  /** Returns the gateway's time in Unix milliseconds. Before its first response, that is a guess. */
  timeAt(gateway: string): number {
    const offset = this.#offsets.get(gateway);
    return offset === undefined ? Date.now() : Math.round(offset + performance.now());
  }
}
