// A user's program that imports each entry point of the packed client, and takes two tickets.

import { type Client, connect } from "@hostd/client";
import { useClientStatus } from "@hostd/client/react";
import { text } from "@hostd/client/typed";

/** Never runs. If the package's types were lost, these lines would not be errors. */
export async function mistakes(client: Client): Promise<void> {
  // @ts-expect-error A command's name is text.
  await client.call(1);
  // @ts-expect-error The hook needs a client.
  useClientStatus("client");
  // @ts-expect-error This codec is for text.
  text.encode(1);
}

const client = await connect();
const first = await client.call("ticket");
const second = await client.call("ticket");
await client.close();
if (typeof first !== "number" || second !== first + 1) throw new Error(`the tickets are ${first} and ${second}`);
