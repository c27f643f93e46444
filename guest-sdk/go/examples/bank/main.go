// Bank has accounts with balances. A transfer changes two of them, or none.
package main

import (
	"errors"
	"fmt"

	hostd "hostd.local/sdk"
)

// Account is a row of the table accounts.
type Account struct {
	Name    string `hostd:"key"`
	Balance int64
}

var accounts = hostd.NewTable[string, Account]("accounts")

var errInsufficient = hostd.NewError("insufficient", "the balance is too low")

func init() {
	hostd.Register(hostd.Plugin{Name: "bank", Summary: "Accounts with balances, and transfers between them"})
	hostd.Write("open", open)
	hostd.Write("transfer", transfer)
	hostd.Read("balance", balance)
	hostd.RowInvariant("solvent", accounts, solvent)
}

type openArgs struct {
	Name    string `hostd:"key"`
	Balance uint32
}

// open opens an account, or sets its balance.
//
// Example: open ada 100
func open(ctx *hostd.Context, args openArgs) (hostd.None, error) {
	return hostd.None{}, accounts.Put(ctx, Account{Name: args.Name, Balance: int64(args.Balance)})
}

type transferArgs struct {
	From, To string `hostd:"key"`
	Amount   uint32
}

// transfer moves an amount from one account to another, and replies with what is left in the first.
//
// Example: transfer ada bob 10
func transfer(ctx *hostd.Context, args transferArgs) (int64, error) {
	if args.From == args.To {
		return 0, hostd.InvalidArgument("`from` and `to` must differ")
	}
	from, ok := accounts.Get(ctx, args.From)
	if !ok {
		return 0, noAccount(args.From)
	}
	to, ok := accounts.Get(ctx, args.To)
	if !ok {
		return 0, noAccount(args.To)
	}
	amount := int64(args.Amount)
	if from.Balance < amount {
		return 0, errInsufficient
	}
	from.Balance -= amount
	to.Balance += amount
	return from.Balance, errors.Join(accounts.Put(ctx, from), accounts.Put(ctx, to))
}

type balanceArgs struct {
	Name string `hostd:"key"`
}

// balance replies with the balance of an account.
//
// Example: balance ada
func balance(view *hostd.View, args balanceArgs) (int64, error) {
	account, ok := accounts.Get(view, args.Name)
	if !ok {
		return 0, noAccount(args.Name)
	}
	return account.Balance, nil
}

// solvent checks that no account is overdrawn.
func solvent(_ *hostd.View, account Account) error {
	if account.Balance < 0 {
		return fmt.Errorf("its balance is %d", account.Balance)
	}
	return nil
}

func noAccount(name string) error {
	return hostd.NotFound("there is no account '%s'", name)
}

func main() {}
