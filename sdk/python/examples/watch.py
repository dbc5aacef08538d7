# SPDX-License-Identifier: Apache-2.0
import asyncio

import margay


async def main() -> None:
    async with margay.aio.connect() as client:
        flags = client.cache("flags")
        await flags.create()
        await flags.put("checkout/new", "on")
        async with flags.watch("checkout/") as changes:  # the current keys, then each change
            async for change in changes:
                print(change.kind, change.key, change.text, flush=True)


asyncio.run(main())
