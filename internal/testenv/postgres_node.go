package testenv

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// PostgresNode is a server that belongs to one test. It has the superuser admin, and the role app without privileges,
// which owns the database ops.
type PostgresNode struct {
	// Address changes with each start.
	Address string

	t      testing.TB
	binDir string // the folder with PostgreSQL's binaries
	home   string // the folder with the server's data and log
}

// StartPostgresNode makes and starts a server. It is removed when the test ends.
func StartPostgresNode(t testing.TB) *PostgresNode {
	t.Helper()
	n := newPostgresNode(t)
	n.initialize()
	n.Start()
	n.run("psql", n.adminURL("postgres"), "-c", "CREATE ROLE app LOGIN", "-c", "CREATE DATABASE ops OWNER app")
	return n
}

// PostgresProgram returns the path of a program such as psql, which need not be in PATH. Without it, the test is skipped.
func PostgresProgram(t testing.TB, name string) string {
	t.Helper()
	return filepath.Join(postgresBinDir(t), name)
}

func postgresBinDir(t testing.TB) string {
	t.Helper()
	folder, err := exec.Command(script(t, "postgres"), "programs").Output()
	if err != nil {
		Skip(t, "postgres", "not installed (make setup)")
	}
	return strings.TrimSpace(string(folder))
}

func newPostgresNode(t testing.TB) *PostgresNode {
	t.Helper()
	// The server may run as another user (see command), who cannot enter t.TempDir. So that user creates the folder.
	// Until it exists, commands run in the system's temporary folder.
	n := &PostgresNode{t: t, binDir: postgresBinDir(t), home: os.TempDir()}
	n.home = n.run("mktemp", "-d", filepath.Join(n.home, "holdfast-postgres-XXXXXXXX"))
	t.Cleanup(func() {
		_ = n.command("pg_ctl", "stop", "-m", "immediate").Run() // it may have stopped
		if err := os.RemoveAll(n.home); err != nil {
			t.Error(err)
		}
	})
	return n
}

func (n *PostgresNode) dataDir() string { return filepath.Join(n.home, "data") }

func (n *PostgresNode) adminURL(database string) string {
	return "postgres://admin@" + n.Address + "/" + database
}

// command prepares a program to run in the node's folder, with a clean environment that points to its data.
func (n *PostgresNode) command(args ...string) *exec.Cmd {
	args = append([]string{"env", "-i", "PATH=" + n.binDir + ":/usr/bin:/bin", "PGDATA=" + n.dataDir()}, args...)
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		const nobody = "65534"
		args = append([]string{"setpriv", "--reuid=" + nobody, "--regid=" + nobody, "--clear-groups", "--"}, args...)
	}
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = n.home
	return cmd
}

func (n *PostgresNode) run(args ...string) string {
	n.t.Helper()
	out, err := n.command(args...).CombinedOutput()
	if err != nil {
		log, _ := os.ReadFile(filepath.Join(n.home, "log")) // there may be none
		n.t.Fatalf("testenv: %q: %v\n%s\n%s", args, err, out, log)
	}
	return strings.TrimSpace(string(out))
}

func (n *PostgresNode) initialize() {
	n.run("initdb", "--username=admin", "--auth=trust", "--encoding=UTF8", "--locale=C", "--no-sync")
}

// SQL runs a statement in ops as the superuser, and returns its rows as lines.
func (n *PostgresNode) SQL(statement string) string {
	n.t.Helper()
	return n.run("psql", n.adminURL("ops"), "-Atc", statement)
}

// Start starts the server on a new port, with settings such as "fsync=off".
func (n *PostgresNode) Start(settings ...string) {
	n.t.Helper()
	l, err := net.Listen("tcp", LoopbackAddress(0))
	if err != nil {
		n.t.Fatal(err)
	}
	n.Address = l.Addr().String()
	_, port, _ := net.SplitHostPort(n.Address) // a listener's address has one
	_ = l.Close()
	settings = append(settings, "port="+port, "listen_addresses=127.0.0.1", "unix_socket_directories=", "wal_keep_size=256MB")
	n.run("pg_ctl", "start", "-l", "log", "-o", "-c "+strings.Join(settings, " -c "))
}

// Stop shuts the server down cleanly, after its standbys have received all commits.
func (n *PostgresNode) Stop() { n.run("pg_ctl", "stop", "-m", "fast") }

// Crash ends the server at once.
func (n *PostgresNode) Crash() { n.run("pg_ctl", "stop", "-m", "immediate") }

// Backup copies the running server's files into a new node, and returns that node without starting it.
func (n *PostgresNode) Backup() *PostgresNode {
	n.t.Helper()
	backup := newPostgresNode(n.t)
	backup.run("pg_basebackup", "-d", n.adminURL("ops"), "-D", backup.dataDir(), "--checkpoint=fast", "--no-sync", "--no-manifest")
	return backup
}

// StartInRecovery starts a backup as a standby.
func (n *PostgresNode) StartInRecovery(settings ...string) {
	n.run("touch", "data/standby.signal")
	n.Start(settings...)
}

// StartStandby starts a standby that streams from this server. The standby connects to address, which may be a proxy's.
// Unless slot is empty, it uses a new replication slot of that name.
func (n *PostgresNode) StartStandby(address, slot string) *PostgresNode {
	n.t.Helper()
	if slot != "" {
		n.SQL("SELECT pg_create_physical_replication_slot('" + slot + "', true)") // true reserves the WAL at once
	}
	standby := n.Backup()
	standby.StartInRecovery("primary_conninfo=postgres://admin@"+address, "primary_slot_name="+slot)
	Eventually(n.t, serviceTimeout, "the standby streams", func() bool {
		return n.SQL("SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND replay_lsn IS NOT NULL") != "0"
	})
	return standby
}

// StartArchiver runs pg_receivewal until the test ends, and returns when it has confirmed its first WAL segment. name
// names both its replication slot and its connection.
func (n *PostgresNode) StartArchiver(name string) {
	n.t.Helper()
	n.SQL("SELECT pg_create_physical_replication_slot('" + name + "')")
	n.run("mkdir", name)
	archiver := n.command("pg_receivewal", "-d", n.adminURL("ops")+"?application_name="+name, "-D", name, "--slot", name, "--status-interval=1", "--no-loop")
	if err := archiver.Start(); err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() {
		_ = archiver.Process.Kill() // it may have ended with the server
		_ = archiver.Wait()
	})
	Eventually(n.t, serviceTimeout, "the archiver streams", func() bool {
		return n.SQL("SELECT state FROM pg_stat_replication WHERE application_name = '"+name+"'") == "streaming"
	})
	end := n.SQL("SELECT pg_switch_wal()")
	Eventually(n.t, serviceTimeout, "the archiver has confirmed a segment", func() bool {
		return n.SQL("SELECT restart_lsn >= '"+end+"' FROM pg_replication_slots WHERE slot_name = '"+name+"'") == "t"
	})
}

// Promote makes a standby the primary of a new timeline.
func (n *PostgresNode) Promote() { n.run("pg_ctl", "promote") }

// Upgrade stops the server, moves its data to a new one with pg_upgrade, and starts that.
func (n *PostgresNode) Upgrade() *PostgresNode {
	n.t.Helper()
	n.Stop()
	next := newPostgresNode(n.t)
	next.initialize()
	// pg_upgrade needs no free port: it uses sockets in next's folder.
	next.run("pg_upgrade", "-b", n.binDir, "-d", n.dataDir(), "-D", next.dataDir(), "-U", "admin", "--no-sync")
	next.Start()
	return next
}
