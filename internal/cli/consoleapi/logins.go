package consoleapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/cli/cmdutil"
)

// TokenVariable has a token that replaces the saved one.
const TokenVariable = "HOLDFAST_TOKEN"

// Logins are the consoles to which a user has logged in.
type Logins struct {
	Current string            `json:"current,omitempty"` // the console of commands that name no store
	Tokens  map[string]string `json:"tokens"`            // by the address of the console

	// Path is empty if the user has no folder for settings.
	Path string `json:"-"`
}

func loginsPath(getenv func(string) string) string {
	folder := cmdutil.UserFolder(getenv)
	if folder == "" {
		return ""
	}
	return filepath.Join(folder, "logins.json")
}

// LoadLogins returns no logins if there is no file.
func LoadLogins(getenv func(string) string) (*Logins, error) {
	l := &Logins{Path: loginsPath(getenv)}
	if _, err := os.Stat(l.Path); err == nil { // a service's account often may not enter its $HOME
		if err := l.read(); err != nil {
			return nil, cmdutil.Usagef("your logins in %s cannot be read: %w. Remove the file, and run holdfast login again", l.Path, err)
		}
	}
	if l.Tokens == nil {
		l.Tokens = map[string]string{}
	}
	return l, nil
}

func (l *Logins) read() error {
	text, err := inputfile.Text(l.Path, inputfile.Small)
	if failed, is := errors.AsType[*fs.PathError](err); is {
		return failed.Err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err != nil || !json.Valid(text) || decoder.Decode(l) != nil { // its error may quote a token
		return errors.New("it is not the JSON that holdfast login writes")
	}
	return nil
}

// Save replaces the file in one step. Only its owner may read it.
func (l *Logins) Save() error {
	if err := os.MkdirAll(filepath.Dir(l.Path), 0o700); err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(l.Path), "logins-*")
	if err != nil {
		return err
	}
	out := json.NewEncoder(file)
	out.SetIndent("", "  ")
	if err = errors.Join(out.Encode(l), file.Sync(), file.Close()); err == nil {
		err = os.Rename(file.Name(), l.Path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return nil
}

// CleanToken trims a pasted token, and refuses what no header can carry.
func CleanToken(text string) (string, error) {
	token := strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
	if strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r == 0x7f }) {
		return "", cmdutil.Usagef("a token is one line, without control characters")
	}
	return token, nil
}

// Open returns a client with the user's token for a console. It sends no request.
func Open(raw string, getenv func(string) string) (*Client, error) {
	at, err := ParseURL(raw)
	if err != nil {
		return nil, err
	}
	token := getenv(TokenVariable)
	if token == "" {
		logins, err := LoadLogins(getenv)
		if err != nil {
			return nil, err
		}
		token = logins.Tokens[at]
	}
	token, err = CleanToken(token)
	return &Client{URL: at, Token: token}, err
}
