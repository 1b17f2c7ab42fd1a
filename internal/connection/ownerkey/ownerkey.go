// Package ownerkey lets a console without a login recognise its owner where the system cannot say who has connected.
//
// The console makes a secret, the [Key], and puts it into a file that only its owner can read. Programs find it there by
// the console's address: see [Transport]. A browser cannot read the file, so it gets a link that the key has signed, and
// trades that for a cookie.
//
// Each run of a console has a new key. So whoever listens on its port after it has ended learns nothing of use.
package ownerkey

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/internal/base/statedir"
)

const (
	// Header carries the key in a program's request.
	Header = "Holdfast-Owner-Key"

	// LinkLifetime bounds the harm of a link that nobody has used, and that lies in a log.
	LinkLifetime = 15 * time.Minute

	secretLength = 52 // twice that of [rand.Text]
)

// What a signed ticket is good for. A link's ticket must not pass for a cookie, which can be used again.
const (
	forLink    = "link"
	forSession = "session"
)

// Folder returns the folder of the user's key files, or "" if the user has no home.
func Folder(getenv func(string) string) string {
	state := statedir.OfUser(getenv)
	if state == "" {
		return ""
	}
	return filepath.Join(state, "consoles")
}

func pathOf(folder string, console netip.AddrPort) string {
	ip := strings.ReplaceAll(console.Addr().Unmap().WithZone("").String(), ":", "-") // Windows allows no colon in a name
	return filepath.Join(folder, ip+"_"+strconv.Itoa(int(console.Port()))+".key")
}

// readSecret returns "" if the file is missing or damaged. A running console then writes it anew.
func readSecret(path string) string {
	text, err := os.ReadFile(path)
	secret := strings.TrimSpace(string(text))
	if err != nil || len(secret) != secretLength || strings.Trim(secret, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") != "" {
		return ""
	}
	return secret
}

// Key is the secret of one run of a console. It is safe for concurrent use.
type Key struct {
	folder, secret string

	mu         sync.Mutex
	addresses  map[netip.AddrPort]bool // those that Save has got
	spentLinks map[string]time.Time    // when each expires
}

// New returns a new key, whose files go into folder. It writes nothing yet.
func New(folder string) *Key {
	return &Key{folder: folder, secret: rand.Text() + rand.Text(), addresses: map[netip.AddrPort]bool{}, spentLinks: map[string]time.Time{}}
}

// Save makes sure that the file for this address has the key. The console must be listening there already. isFirst
// is true for the first call with that address.
func (k *Key) Save(console netip.AddrPort) (isFirst bool, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	console = netip.AddrPortFrom(console.Addr().Unmap(), console.Port())
	isFirst = !k.addresses[console]
	k.addresses[console] = true
	if k.folder == "" {
		return isFirst, errors.New("there is no folder for the console's key: set HOME or XDG_STATE_HOME")
	}
	if path := pathOf(k.folder, console); readSecret(path) != k.secret {
		err = writePrivately(path, k.secret+"\n")
	}
	return isFirst, err
}

// writePrivately replaces the file in one step, so that it inherits neither the mode nor the readers of an old one.
func writePrivately(path, text string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.CreateTemp(filepath.Dir(path), "new-*")
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	if err = errors.Join(err, file.Close()); err == nil {
		err = os.Rename(file.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return nil
}

// Withdraw removes the key's files. Call it when the console ends.
func (k *Key) Withdraw() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for console := range k.addresses {
		if path := pathOf(k.folder, console); readSecret(path) == k.secret {
			_ = os.Remove(path) // a file that stays has a key that nothing accepts any more
		}
	}
}

// Is reports whether secret, from [Header], is the key.
func (k *Key) Is(secret string) bool { return hmac.Equal([]byte(secret), []byte(k.secret)) }

// Link returns a link that signs one browser in to the console at this URL.
func (k *Key) Link(consoleURL string) string { return link(k.secret, consoleURL) }

func link(secret, consoleURL string) string {
	return strings.TrimSuffix(consoleURL, "/") + "/sign-in?once=" + newTicket(secret, forLink, LinkLifetime)
}

// Redeem trades the ticket of a link for that of a session with this lifetime. It does so once for each link.
func (k *Key) Redeem(ticket string, lifetime time.Duration) (session string, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	// Forget first. Otherwise a link could pass the check, and then be forgotten as expired.
	maps.DeleteFunc(k.spentLinks, func(_ string, end time.Time) bool { return time.Now().After(end) })
	end, isValid := checkTicket(k.secret, forLink, ticket)
	if _, isSpent := k.spentLinks[ticket]; isSpent || !isValid {
		return "", false
	}
	k.spentLinks[ticket] = end
	return newTicket(k.secret, forSession, lifetime), true
}

// IsSession reports whether [Key.Redeem] has given out this session, and it has not expired.
func (k *Key) IsSession(session string) bool {
	_, isValid := checkTicket(k.secret, forSession, session)
	return isValid
}

// newTicket returns END-RANDOM-SIGNATURE, where END is a Unix time.
func newTicket(secret, purpose string, lifetime time.Duration) string {
	const randomLength = 8
	claim := strconv.FormatInt(time.Now().Add(lifetime).Unix(), 10) + "-" + rand.Text()[:randomLength]
	return claim + "-" + sign(secret, purpose, claim)
}

func checkTicket(secret, purpose, ticket string) (end time.Time, isValid bool) {
	claim, signature, _ := strings.CutLast(ticket, "-")
	endText, _, _ := strings.Cut(claim, "-")
	seconds, err := strconv.ParseInt(endText, 10, 64)
	end = time.Unix(seconds, 0)
	return end, err == nil && hmac.Equal([]byte(signature), []byte(sign(secret, purpose, claim))) && time.Now().Before(end)
}

func sign(secret, purpose, claim string) string {
	const signatureBytes = 16
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(purpose + " " + claim))
	return hex.EncodeToString(mac.Sum(nil)[:signatureBytes])
}
