package console

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"os/user"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/peeruser"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
)

// A console without a login makes everybody whom it admits an admin. This file decides who that is.

// localGroup is the group of the operating system whose members are admitted.
const localGroup = "holdfast"

// localUsers are the users of this machine who are admitted, besides root.
type localUsers struct {
	owner int    // the id of the user who runs the console
	group string // a group's name
}

// notAdmittedError refuses a program on this machine that runs as another user, or as an unknown one.
type notAdmittedError struct{ error }

func (e notAdmittedError) Unwrap() error { return e.error }

func notAdmitted(format string, args ...any) error {
	return notAdmittedError{httpErrorf(http.StatusForbidden, format, args...)}
}

// authenticateLocal handles the requests to a console without a login.
func (a *authenticator) authenticateLocal(r *http.Request) (*principal, error) {
	if !isFromThisMachine(r) {
		return nil, httpErrorf(http.StatusForbidden, "this console has no login, so it only answers on localhost: configure tokens, OpenID Connect or a proxy")
	}
	admin := &principal{Name: cmp.Or(a.Local, "local"), Via: viaMachine, Permissions: []Permission{{Role: Admin}}}
	if a.AllLocalUsers || a.provesOwner(r) {
		return admin, nil
	}
	// Every user can connect to localhost, and would so get past the file modes of the store and of the configuration.
	uid, err := peeruser.Of(r)
	if err != nil {
		return nil, a.refuseUnnamedUser(r)
	}
	if uid == a.local.owner {
		return admin, nil
	}
	admin.Name = fmt.Sprint("uid ", uid)
	account, err := user.LookupId(strconv.Itoa(uid))
	if err == nil && validName(account.Username) {
		admin.Name = account.Username
	}
	if uid == 0 || (err == nil && isMember(account, a.local.group)) {
		return admin, nil
	}
	return nil, notAdmitted("this console has no login, so it admits only its owner, root and the group %[1]s. "+
		"Have the user “%[2]s” added to that group (groupadd -f %[1]s; usermod -aG %[1]s USER), or have its owner set up a sign-in, "+
		"or start it with --all-local-users", a.local.group, admin.Name)
}

// isFromThisMachine reports whether a program on this machine has sent r on its own behalf.
//
// A loopback address does not prove enough. A web page from anywhere can make its own name resolve to 127.0.0.1 (DNS
// rebinding), so the Host header must be local too. And a proxy on this machine may be open to the world, so a request
// must show no sign of one.
func isFromThisMachine(r *http.Request) bool {
	host, _, err := net.SplitHostPort(r.Host)
	if err != nil {
		host = strings.Trim(r.Host, "[]")
	}
	forwarded := slices.ContainsFunc([]string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Real-Ip", "Via"},
		func(name string) bool { return len(r.Header.Values(name)) > 0 })
	isLocal := remoteAddr(r).IsLoopback() && address.Loopback(host)
	isProxied := forwarded || !r.ProtoAtLeast(1, 1) // by default, nginx shows itself only by speaking HTTP/1.0
	return isLocal && !isProxied
}

// isMember reads the system's database anew, so that a change needs neither a restart nor a new session.
func isMember(account *user.User, groupName string) bool {
	group, err := user.LookupGroup(groupName)
	if err != nil {
		return false
	}
	ids, _ := account.GroupIds() // after an error, the user is in no group
	return slices.Contains(ids, group.Gid)
}
