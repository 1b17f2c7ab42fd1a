package testenv

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// MySQL is a database that belongs to one test, on MySQL or MariaDB.
type MySQL struct {
	// Name is that of the server: mariadb or mysql.
	Name string
	// Address is the server's host and port.
	Address  string
	Database string
	// User owns the database and has no other privilege.
	User     string
	Password string
	// URL connects to the database as its owner.
	URL string
	// AdminURL connects to it as a user with all privileges.
	AdminURL string
}

// MySQLNames returns the servers to test on. HOLDFAST_MYSQLS narrows the choice to the names that it lists.
func MySQLNames() []string {
	chosen := os.Getenv("HOLDFAST_MYSQLS")
	return slices.DeleteFunc([]string{"mariadb", "mysql"}, func(name string) bool {
		return chosen != "" && !slices.Contains(strings.Split(chosen, ","), name)
	})
}

// EachMySQL runs test with a new database on each of [MySQLNames], one after the other.
func EachMySQL(t *testing.T, test func(t *testing.T, m MySQL)) {
	t.Helper()
	for _, name := range MySQLNames() {
		t.Run(name, func(t *testing.T) { test(t, NeedMySQL(t, name)) })
	}
}

// NeedMySQL returns a new database on the shared server of that name, and drops it when the test ends. If the server
// does not run, NeedMySQL records that and skips the test.
func NeedMySQL(t testing.TB, name string) MySQL {
	t.Helper()
	env, err := currentSettings()
	if err != nil {
		t.Fatalf("testenv: %v", err)
	}
	server := MySQL{Name: name, AdminURL: env.get("HOLDFAST_" + strings.ToUpper(name))}
	if server.AdminURL == "" {
		Skip(t, name, "not running (make services)")
	}
	if err := checkReachable(server.AdminURL); err != nil {
		Skip(t, name, err.Error())
	}
	m := server.createDatabase(t)
	t.Cleanup(func() {
		// A transaction that the test has left open blocks the DROP. The timeout makes that fail the test, and not hang it.
		server.SQL(t, "SET lock_wait_timeout = 30; DROP USER IF EXISTS "+m.User+"; DROP DATABASE IF EXISTS "+m.Database)
	})
	return m
}

// createDatabase creates a database and its owner on the server at m.AdminURL, and returns a copy of m that describes
// them.
func (m MySQL) createDatabase(t testing.TB) MySQL {
	t.Helper()
	m.Database = "test" + strings.ToLower(rand.Text()[:16])
	m.User = m.Database
	m.Password = rand.Text()
	m.SQL(t, fmt.Sprintf("CREATE DATABASE %[1]s; CREATE USER %[2]s IDENTIFIED BY '%[3]s'; GRANT ALL ON %[1]s.* TO %[2]s", m.Database, m.User, m.Password))
	u := m.parsedAdminURL(t)
	u.Path = "/" + m.Database
	m.Address = u.Host
	m.AdminURL = u.String()
	u.User = url.UserPassword(m.User, m.Password)
	m.URL = u.String()
	return m
}

func (m MySQL) parsedAdminURL(t testing.TB) *url.URL {
	t.Helper()
	u, err := url.Parse(m.AdminURL)
	if err != nil {
		t.Fatalf("testenv: the URL of %s cannot be read", m.Name)
	}
	return u
}

// DSN is URL in the form of go-sql-driver/mysql, without parameters.
func (m MySQL) DSN() string {
	return fmt.Sprintf("%s:%s@tcp(%s)/%s", m.User, m.Password, m.Address, m.Database)
}

// SQL runs statements in the database with all privileges, through the server's own client. It returns their rows as
// lines, with tabs between the columns.
func (m MySQL) SQL(t testing.TB, statements string) string {
	t.Helper()
	u := m.parsedAdminURL(t)
	password, _ := u.User.Password()
	return runMySQLScript(t, []string{"MYSQL_PWD=" + password}, statements, m.Name, "client", "--batch", "--skip-column-names",
		"--host="+u.Hostname(), "--port="+u.Port(), "--user="+u.User.Username(), strings.TrimPrefix(u.Path, "/"))
}

// SQLAsOwner is [MySQL.SQL] with the privileges of User, who then owns the procedures that it creates.
func (m MySQL) SQLAsOwner(t testing.TB, statements string) string {
	t.Helper()
	m.AdminURL = m.URL
	return m.SQL(t, statements)
}

// runMySQLScript runs scripts/mysql with additional environment variables and this stdin, and returns its stdout.
func runMySQLScript(t testing.TB, env []string, input string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), serviceTimeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, script(t, "mysql"), args...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdin = strings.NewReader(input)
	cmd.Stderr = &stderr
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("testenv: scripts/mysql %q: %v\n%s", args, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}
