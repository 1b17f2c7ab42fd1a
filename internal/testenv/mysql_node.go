package testenv

import (
	"os/exec"
	"testing"
)

// MySQLNode is a server that belongs to one test, with one database.
type MySQLNode struct {
	MySQL

	home string // the folder with the server's data
}

// StartMySQLNode creates and starts a new server, with options such as "--read-only". name is mariadb or mysql. The
// server is removed when the test ends.
func StartMySQLNode(t testing.TB, name string, options ...string) *MySQLNode {
	t.Helper()
	if exec.Command(script(t, "mysql"), name, "available").Run() != nil {
		Skip(t, name, "not installed (make setup)")
	}
	n := &MySQLNode{MySQL: MySQL{Name: name}, home: t.TempDir()}
	t.Cleanup(func() { n.run(t, "remove") })
	n.Start(t, options...)
	n.AdminURL = n.run(t, "url")
	n.MySQL = n.createDatabase(t)
	return n
}

// Start starts the server on its port and with its data, and returns when it is ready. Earlier options are not kept.
func (n *MySQLNode) Start(t testing.TB, options ...string) {
	t.Helper()
	n.run(t, "start", options...)
}

// Stop shuts the server down.
func (n *MySQLNode) Stop(t testing.TB) {
	t.Helper()
	n.run(t, "stop")
}

// Kill ends the server with SIGKILL.
func (n *MySQLNode) Kill(t testing.TB) {
	t.Helper()
	n.run(t, "kill")
}

func (n *MySQLNode) run(t testing.TB, verb string, args ...string) string {
	t.Helper()
	return runMySQLScript(t, []string{"HOLDFAST_DATA=" + n.home}, "", append([]string{n.Name, verb}, args...)...)
}
