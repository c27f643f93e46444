package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// accountPrefix and a number are the key of an account.
	accountPrefix = "account:"
	// txnOps is etcd's default limit of operations in one transaction (--max-txn-ops).
	txnOps = 128
	// pageKeys is the number of accounts in one answer to a range request.
	pageKeys = 10000
)

// errUnfinished marks a transfer that still had conflicts when the measured time ended. It counts
// neither as done nor as failed.
var errUnfinished = errors.New("unfinished")

func account(number int) string {
	return accountPrefix + strconv.Itoa(number)
}

// openAccounts gives every account its opening balance.
func openAccounts(o options, c *clientv3.Client) error {
	for first := 0; first < o.accounts; first += txnOps {
		var puts []clientv3.Op
		for number := first; number < min(first+txnOps, o.accounts); number++ {
			puts = append(puts, clientv3.OpPut(account(number), strconv.Itoa(o.balance)))
		}
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		_, err := c.Txn(ctx).Then(puts...).Commit()
		cancel()
		if err != nil {
			return fmt.Errorf("open accounts: %w", err)
		}
	}
	return nil
}

// sumBalances adds up all accounts, page by page at one revision.
func sumBalances(c *clientv3.Client) (sum int64, err error) {
	end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(accountPrefix))
	var revision int64
	for from := accountPrefix; ; {
		ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
		page, err := c.Get(ctx, from, end, clientv3.WithLimit(pageKeys), clientv3.WithRev(revision))
		cancel()
		if err != nil {
			return 0, err
		}
		if revision == 0 {
			revision = page.Header.Revision
		}
		for _, row := range page.Kvs {
			balance, err := strconv.ParseInt(string(row.Value), 10, 64)
			if err != nil {
				return 0, err
			}
			sum += balance
			from = string(row.Key) + "\x00"
		}
		if !page.More {
			return sum, nil
		}
	}
}

// transfers returns what one lane repeats. It chooses accounts as bench/src/accounts.rs does.
func transfers(o options, c *clientv3.Client, random *rand.Rand, until time.Time) func(context.Context) error {
	pick := func() int { return random.IntN(o.accounts) }
	if o.zipf > 0 {
		zipf := rand.NewZipf(random, o.zipf, 1, uint64(o.accounts-1))
		pick = func() int { return int(zipf.Uint64()) }
	}
	return func(context.Context) error {
		from, to := pick(), pick()
		if from == to {
			to = (to + 1) % o.accounts
		}
		// Conflicts can last for the whole load, so the usual timeout starts at its end.
		ctx, cancel := context.WithDeadline(context.Background(), until.Add(requestTimeout))
		defer cancel()
		return transfer(ctx, c, [2]string{account(from), account(to)}, 1+random.Int64N(o.amountMax), until)
	}
}

// transfer reads both accounts, and writes both if neither has changed. A failed comparison returns
// the new balances, so each retry takes one request.
func transfer(ctx context.Context, c *clientv3.Client, keys [2]string, amount int64, until time.Time) error {
	reads := []clientv3.Op{clientv3.OpGet(keys[0]), clientv3.OpGet(keys[1])}
	answer, err := c.Txn(ctx).Then(reads...).Commit()
	if err != nil {
		return err
	}
	for time.Now().Before(until) {
		var unchanged []clientv3.Cmp
		var writes []clientv3.Op
		for i, change := range [2]int64{-amount, amount} {
			rows := answer.Responses[i].GetResponseRange().Kvs
			if len(rows) == 0 {
				return fmt.Errorf("there is no %s", keys[i])
			}
			balance, err := strconv.ParseInt(string(rows[0].Value), 10, 64)
			if err != nil {
				return err
			}
			if balance+change < 0 {
				return errors.New("the balance is too low")
			}
			unchanged = append(unchanged, clientv3.Compare(clientv3.ModRevision(keys[i]), "=", rows[0].ModRevision))
			writes = append(writes, clientv3.OpPut(keys[i], strconv.FormatInt(balance+change, 10)))
		}
		answer, err = c.Txn(ctx).If(unchanged...).Then(writes...).Else(reads...).Commit()
		if err != nil || answer.Succeeded {
			return err
		}
	}
	return errUnfinished
}
