package host

import (
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"strings"
)

// OpenMySQL returns a pool with the driver's defaults. The caller imports the driver.
func OpenMySQL(serverURL string) (*sql.DB, error) {
	u, err := url.Parse(serverURL)
	if err != nil || u.Host == "" {
		return nil, errors.New("no URL of a MySQL is set: scripts/services start mysql mariadb") // err may show the password
	}
	password, _ := u.User.Password()
	return sql.Open("mysql", fmt.Sprintf("%s:%s@tcp(%s)/%s", u.User.Username(), password, u.Host, strings.TrimPrefix(u.Path, "/")))
}
