// plugins/recipes/bank. A transfer is one prepared call of the function in bank.sql. The usual BEGIN, two UPDATEs and COMMIT would take
// four round trips instead of one, and hold the locks between them.

/** @type {import("./server.mjs").Application} */
export async function bank(pool, { url }, body) {
  const { from, to, amount, name } = JSON.parse(body);
  const isAmount = Number.isInteger(amount) && amount >= 0;
  let statement;
  if (url === "/v1/call/bank/balance" && typeof name === "string") {
    statement = { name: "balance", text: "SELECT balance FROM accounts WHERE name = $1", values: [name] };
  } else if (url === "/v1/call/bank/transfer" && typeof from === "string" && typeof to === "string" && isAmount) {
    statement = { name: "transfer", text: "SELECT transfer($1, $2, $3) AS balance", values: [from, to, amount] };
  } else {
    return [400, '{"message":"unknown command or invalid arguments"}'];
  }
  const { rows } = await pool.query(statement);
  return rows.length > 0 ? [200, JSON.stringify(rows[0].balance)] : [404, '{"message":"there is no such account"}'];
}
