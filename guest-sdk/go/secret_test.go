package hostd

import (
	"strings"
	"testing"
)

func TestCallsWithSecretsAreInTheSchema(t *testing.T) {
	type card struct {
		Pin string `hostd:"name=code,secret"`
	}
	resetDeclarations(t)
	NewWriteCall[card, None]("vault@1.put")
	NewReadCall[None, []*card]("vault.all")
	NewReadCall[None, tree]("vault.tree")
	if got := schema(); !strings.Contains(got, `"secret_calls":["vault.put","vault.all"]`) {
		t.Error(got)
	}
}
