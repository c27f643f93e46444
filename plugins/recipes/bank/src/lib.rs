//! Accounts with balances. A transfer changes two of them, or none.

#![forbid(unsafe_code)]

use hostd_sdk::prelude::*;

#[derive(Record)]
#[table(name = "accounts")]
struct Account {
    #[key]
    name: String,
    balance: i64,
}

struct Bank;

#[plugin(tables = [Account])]
impl Bank {
    /// Opens an account, or sets its balance.
    #[write(example = "open ada 100")]
    fn open(ctx: &Context, #[key] name: String, balance: u32) -> Result<()> {
        let balance = balance.into();
        ctx.table::<Account>().put(&Account { name, balance })
    }

    /// Moves an amount from one account to another, and replies with what is left in the first.
    #[write(example = "transfer ada bob 10")]
    fn transfer(ctx: &Context, #[key] from: String, #[key] to: String, amount: u32) -> Result<i64> {
        if from == to {
            return Err(Rejection::invalid_argument("`from` and `to` must differ"));
        }
        let accounts = ctx.table::<Account>();
        let mut from = accounts.get(&from).ok_or_else(|| no_account(&from))?;
        let mut to = accounts.get(&to).ok_or_else(|| no_account(&to))?;
        let amount = i64::from(amount);
        if from.balance < amount {
            return Err(Rejection::new("insufficient", "the balance is too low"));
        }
        from.balance -= amount;
        to.balance += amount;
        accounts.put(&from)?;
        accounts.put(&to)?;
        Ok(from.balance)
    }

    /// Replies with the balance of an account.
    #[read(example = "balance ada")]
    fn balance(view: &View, #[key] name: String) -> Result<i64> {
        let account = view.table::<Account>().get(&name);
        Ok(account.ok_or_else(|| no_account(&name))?.balance)
    }

    /// No account is overdrawn.
    #[invariant]
    fn solvent(_: &View, account: Account) -> Result<()> {
        ensure!(account.balance >= 0, "the balance is {}", account.balance);
        Ok(())
    }
}

fn no_account(name: &str) -> Rejection {
    Rejection::not_found(format!("there is no account '{name}'"))
}
