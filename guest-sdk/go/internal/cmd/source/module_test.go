package main

import (
	"go/parser"
	"go/token"
	"reflect"
	"testing"

	"hostd.local/sdk/source"
)

const shop = `package main

import sdk "hostd.local/sdk"

const buyName = "buy"

var errClosed = sdk.NewError("closed", "it is closed")
var mail = sdk.NewJob("mail", unused)

type Order struct {
	// The buyer's
	// name.
	Customer string
	Cents    int
}

func init() {
	sdk.Write(buyName, buy)
	// Says hello.
	sdk.Read("hello", func() { unused := 1; print(unused) })
	sdk.RowInvariant("paid", orders, paid)
	sdk.MaySee(tables.Orders, nil)
}

// paid checks the payment.
func paid() {}

// buy sells a seat.
func buy() { mail.Start(); Order{}.pay(); print(errClosed) }

func (Order) pay() { buy(); sdk.Reject("declined", "") }

func unused() { sdk.Reject("unused", "") }
`

func TestCommentsAndReachableCodesAreFound(t *testing.T) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "main.go", shop, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	var m module
	m.add(files, ".", file)
	commands := []source.Command{
		{Name: "buy", Help: "Sells a seat.\n", Rejections: []string{"closed", "declined"}},
		{Name: "hello", Help: "Says hello.\n"},
		{Name: "invariant:paid", Help: "Checks the payment.\n"},
		{Name: "ownership:MaySee(Orders)"},
	}
	if got := m.commands(); !reflect.DeepEqual(got, commands) {
		t.Errorf("%q", got)
	}
	if fields := []source.Field{{Struct: "Order", Name: "Customer", Summary: "The buyer's name."}}; !reflect.DeepEqual(m.fields, fields) {
		t.Errorf("%q", m.fields)
	}
}

func TestOnlyDefaultsAndOrderedEnumsNeedRelations(t *testing.T) {
	for code, want := range map[string]bool{
		"func (T) Ordered() {}":                                          true,
		"func (T) Ordered() bool":                                        false,
		"var v struct{ A int `hostd:\"secret,default=1\"` }":             true,
		"type T struct{ A int `hostd:\"default\"` }":                     true,
		"type T struct{ A int `hostd:\"name=default\" x:\",default\"` }": false,
	} {
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, "main.go", "package main\n"+code, 0)
		var m module
		if m.add(files, ".", file); err != nil || m.usesRelations != want {
			t.Error(code, err)
		}
	}
}
