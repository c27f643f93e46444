// Bank has the commands of the recipe bank, and does the work of a web application in each transfer: it parses JSON,
// validates it, and formats a date.
package main

import (
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"github.com/go-playground/validator/v10"
	hostd "hostd.local/sdk"
)

// Account is a row of the table accounts.
type Account struct {
	Name    string `hostd:"key"`
	Balance int64
	Booked  string
}

var accounts = hostd.NewTable[string, Account]("accounts")

type order struct {
	From     string   `json:"from" validate:"required,max=64"`
	To       string   `json:"to" validate:"required,max=64,nefield=From"`
	Amount   int64    `json:"amount" validate:"gte=0"`
	Currency string   `json:"currency" validate:"oneof=EUR USD"`
	Email    string   `json:"email" validate:"required,email"`
	Tags     []string `json:"tags" validate:"max=8,dive,required"`
}

var validate = validator.New()

func parseOrder(from, to string, amount uint32) (parsed order, err error) {
	body := `{"from":"` + from + `","to":"` + to + `","amount":` + strconv.Itoa(int(amount)) +
		`,"currency":"EUR","email":"ada@example.com","tags":["rent","monthly"]}`
	if err = json.Unmarshal([]byte(body), &parsed); err != nil {
		return parsed, err
	}
	return parsed, validate.Struct(&parsed)
}

func init() {
	hostd.Register(hostd.Plugin{Name: "bank", Summary: "Transfers that parse and validate JSON"})
	hostd.Write("open", open)
	hostd.Write("transfer", transfer)
	hostd.Read("balance", balance)
	// Both libraries prepare themselves at their first use.
	if _, err := parseOrder("a", "b", 1); err != nil {
		panic(err)
	}
}

func open(ctx *hostd.Context, args struct {
	Name    string
	Balance uint32
}) (hostd.None, error) {
	return hostd.None{}, accounts.Put(ctx, Account{Name: args.Name, Balance: int64(args.Balance)})
}

func transfer(ctx *hostd.Context, args struct {
	From, To string
	Amount   uint32
}) (int64, error) {
	order, err := parseOrder(args.From, args.To, args.Amount)
	if err != nil {
		return 0, hostd.InvalidArgument("%s", err.Error())
	}
	from, hasFrom := accounts.Get(ctx, order.From)
	to, hasTo := accounts.Get(ctx, order.To)
	if !hasFrom || !hasTo {
		return 0, hostd.NotFound("there is no such account")
	}
	if from.Balance < order.Amount {
		return 0, hostd.Reject("insufficient", "the balance is too low")
	}
	from.Balance, to.Balance = from.Balance-order.Amount, to.Balance+order.Amount
	from.Booked = time.Now().Format("January 2, 2006")
	return from.Balance, errors.Join(accounts.Put(ctx, from), accounts.Put(ctx, to))
}

func balance(view *hostd.View, args struct{ Name string }) (int64, error) {
	account, _ := accounts.Get(view, args.Name)
	return account.Balance, nil
}

func main() {}
