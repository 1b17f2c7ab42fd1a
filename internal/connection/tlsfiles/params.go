package tlsfiles

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/base/inputfile"
)

// Names lists the parameters, for errors.
const Names = "cacertfile, certfile, keyfile and server_name_indication"

// Params are the paths of PEM files, and the name to expect in the server's certificate. All are optional.
type Params struct{ ca, cert, key, serverName string }

// Take removes the TLS parameters from query and returns them.
func Take(query url.Values) (p Params) {
	for name, to := range map[string]*string{CA: &p.ca, Cert: &p.cert, Key: &p.key, ServerName: &p.serverName} {
		*to = query.Get(name)
		if *to != "" { // an empty parameter stays in query for the caller to refuse, because it must not switch TLS off
			query.Del(name)
		}
	}
	return p
}

// Given reports whether the URL had any of the parameters.
func (p Params) Given() bool { return p != Params{} }

// Load reads the files. Call it for each connection, so that they can rotate.
func (p Params) Load() (*tls.Config, error) {
	return Config(url.Values{CA: {p.ca}, Cert: {p.cert}, Key: {p.key}, ServerName: {p.serverName}}, "", nil)
}

// ReadFile reads the file that a parameter names. Errors omit the path, because people paste secrets in its place.
func ReadFile(parameter, path string) (data []byte, err error) {
	data, err = inputfile.UncheckedText(path, inputfile.PEM)
	var failed *fs.PathError
	if errors.As(err, &failed) {
		return nil, fmt.Errorf("%s must name a readable file: %w", parameter, failed.Err)
	}
	return data, err
}

// Advice returns what to do if one side has rejected the other's certificate, or else "".
func Advice(err error) string {
	var untrusted *tls.CertificateVerificationError
	if errors.As(err, &untrusted) {
		return "the server's certificate is not trusted: check cacertfile and server_name_indication in the URL"
	}
	// crypto/tls does not export the alerts that it receives.
	if _, alert, _ := strings.Cut(err.Error(), "remote error: tls: "); strings.Contains(alert, "certificate") {
		return "the server wants a client certificate that it trusts: check certfile and keyfile in the URL"
	}
	return ""
}
