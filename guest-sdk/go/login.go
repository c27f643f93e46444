package hostd

import (
	"time"

	"hostd.local/sdk/internal/host"
)

// These are functions, because the linker can keep unused methods. Their import would make every plugin an issuer.

// LogIn logs a user of this plugin in, and returns the token for the client. The user has 1 to 128 visible ASCII
// characters, such as the id of its row. The lifetime is from a second to 400 days. [View.Claim] returns the claims, which
// can be nil.
func LogIn(_ *Context, user string, lifetime time.Duration, claims map[string]string) (token string) {
	pairs := make([][2]string, 0, len(claims))
	for name, value := range claims {
		pairs = append(pairs, [2]string{name, value})
	}
	return host.LogIn(user, uint64(max(lifetime, 0)), pairs)
}

// LogOut ends the caller's login, if it has one of this plugin.
func LogOut(*Context) { host.LogOut() }

// LogOutAll ends all logins of a user, and returns their number.
func LogOutAll(_ *Context, user string) int { return int(host.LogOutAll(user, false)) }

// LogOutOthers ends all logins of a user except the caller's own, and returns their number.
func LogOutOthers(_ *Context, user string) int { return int(host.LogOutAll(user, true)) }

// User returns the user who calls, as [LogIn] has named it, if the caller has a login of this plugin.
func User(Reader) (user string, isLoggedIn bool) { return host.User() }
