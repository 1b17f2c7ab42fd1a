package consoleapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/cli/cmdutil"
	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
	"github.com/holdfast-mq/holdfast/internal/connection/ownerkey"
)

// TokenVariable names the environment variable whose token overrides the saved one.
const TokenVariable = "HOLDFAST_TOKEN"

// Logins are the consoles to which a user has logged in. They are saved as logins.json in the user's folder for
// settings.
type Logins struct {
	Current string            `json:"current,omitempty"` // the console of commands that name no store
	Tokens  map[string]string `json:"tokens"`            // by the address of the console

	// Path is the file's path. It is empty if the user has no folder for settings.
	Path string `json:"-"`
}

func loginsPath(getenv func(string) string) string {
	folder := cmdutil.UserFolder(getenv)
	if folder == "" {
		return ""
	}
	return filepath.Join(folder, "logins.json")
}

// LoadLogins reads the user's logins. The result is empty if there is no file.
func LoadLogins(getenv func(string) string) (*Logins, error) {
	l := &Logins{Path: loginsPath(getenv)}
	// Any error of Stat counts as "no file", because a service's account often has no permission to enter its $HOME.
	if _, err := os.Stat(l.Path); err == nil {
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
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return pathErr.Err // the caller names the path
	}
	errNotLogins := errors.New("it is not the JSON that holdfast login writes")
	if err != nil || !json.Valid(text) { // unlike Decode, Valid also refuses text after the object
		return errNotLogins
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(l); err != nil {
		return errNotLogins // err could quote a token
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

// CleanToken trims a pasted token. It refuses control characters, which an HTTP header cannot carry.
func CleanToken(text string) (string, error) {
	token := strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
	if strings.ContainsFunc(token, func(r rune) bool { return r < ' ' || r == 0x7f }) {
		return "", cmdutil.Usagef("a token is one line, without control characters")
	}
	return token, nil
}

// Open returns a client with the user's token for a console. It sends no request.
func Open(rawURL string, getenv func(string) string) (*Client, error) {
	consoleURL, err := ParseURL(rawURL)
	if err != nil {
		return nil, err
	}
	token := getenv(TokenVariable)
	if token == "" {
		logins, err := LoadLogins(getenv)
		if err != nil {
			return nil, err
		}
		token = logins.Tokens[consoleURL]
	}
	token, err = CleanToken(token)
	return &Client{URL: consoleURL, Token: token, Owner: ownerkey.Transport{Folder: ownerkey.Folder(getenv)}}, err
}
