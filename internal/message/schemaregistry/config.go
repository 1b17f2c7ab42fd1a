package schemaregistry

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/tlsfiles"
)

// The query parameters of a registry's URL. Those for TLS and OAuth are named as in a Kafka URL.
const (
	paramTokenURL   = "oauth_token_url"
	paramScope      = "oauth_scope"
	paramExtensions = "oauth_extensions"
	paramApicurioID = "apicurio_id"
)

var (
	parameters = slices.Concat(tlsfiles.Parameters, []string{paramTokenURL, paramScope, paramExtensions, paramApicurioID})

	// extensionHeaders maps the names in oauth_extensions to the HTTP headers that Confluent Cloud needs with a token.
	extensionHeaders = map[string]string{"logicalCluster": "target-sr-cluster", "identityPoolId": "Confluent-Identity-Pool-Id"}

	// apicurioPath matches the URL of Apicurio's own API (registry), or of its imitation of Confluent's (ccompat).
	apicurioPath = regexp.MustCompile(`^(.*/apis/)(registry|ccompat)/v\d+$`)
)

// config is a registry's parsed URL.
type config struct {
	base         string // the URL without its login and parameters
	apicurioBase string // the URL of Apicurio's own API; empty for other registries
	onlyApicurio bool   // base is Apicurio's own API, and so does not offer Confluent's
	login        *url.Userinfo
	query        url.Values
	header       http.Header // from oauth_extensions
	tls          *tls.Config
}

func parseConfig(rawURL string) (*config, error) {
	u, err := address.Parse(rawURL)
	if err != nil {
		return nil, err
	}
	query, err := url.ParseQuery(u.RawQuery)
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	if err != nil || !isHTTP || u.Host == "" {
		return nil, errors.New("it must be a URL such as https://KEY:SECRET@HOST:8081")
	}
	base := strings.TrimRight(u.Scheme+"://"+u.Host+u.EscapedPath(), "/")
	c := &config{base: base, login: u.User, query: query, header: http.Header{}}
	if match := apicurioPath.FindStringSubmatch(c.base); match != nil {
		apisURL, api := match[1], match[2]
		c.onlyApicurio = api == "registry"
		c.apicurioBase = c.base
		if !c.onlyApicurio { // the ids that Confluent's API lacks are looked up in the same server's own API
			c.apicurioBase = apisURL + "registry/v2"
		}
	}
	extensionsErr := c.readExtensions()
	if err := errors.Join(c.checkParameters(u.Scheme), c.checkTokenURL(), extensionsErr); err != nil {
		return nil, err
	}
	c.tls, err = tlsfiles.Config(query, "", nil)
	return c, err
}

func (c *config) checkParameters(scheme string) error {
	for name := range c.query {
		// The error must not quote the name. If a password has an unescaped ?, the name may be the rest of that password.
		if !slices.Contains(parameters, name) {
			return fmt.Errorf("it has an unknown parameter: use only %s", strings.Join(parameters, ", "))
		}
		if scheme != "https" && slices.Contains(tlsfiles.Parameters, name) {
			return fmt.Errorf("%s needs https://", name)
		}
	}
	idKind := c.query.Get(paramApicurioID)
	idKindApplies := c.onlyApicurio && (idKind == "globalId" || idKind == "contentId")
	if idKind != "" && !idKindApplies {
		return errors.New("apicurio_id must be globalId or contentId, and needs a path such as /apis/registry/v3")
	}
	return nil
}

func (c *config) checkTokenURL() error {
	if !c.query.Has(paramTokenURL) && !c.query.Has(paramScope) {
		return nil
	}
	u, err := address.Parse(c.query.Get(paramTokenURL))
	if err != nil || u.Host == "" || u.User != nil || !isHTTPSOrLocal(u) {
		return errors.New("oauth_token_url must be an https URL without a login")
	}
	if c.login.Username() == "" {
		return errors.New("oauth_token_url needs a client, as in https://ID:SECRET@HOST")
	}
	return nil
}

// isHTTPSOrLocal reports whether a secret can be sent to u without crossing a network in plain text.
func isHTTPSOrLocal(u *url.URL) bool {
	if u.Scheme == "http" {
		return address.Loopback(u.Hostname())
	}
	return u.Scheme == "https"
}

// readExtensions fills c.header from the parameter oauth_extensions.
func (c *config) readExtensions() error {
	for pair := range strings.FieldsFuncSeq(c.query.Get(paramExtensions), func(r rune) bool { return r == ',' }) {
		name, value, _ := strings.Cut(pair, "=")
		if extensionHeaders[name] == "" || value == "" {
			return errors.New("oauth_extensions must look like logicalCluster=VALUE,identityPoolId=VALUE")
		}
		c.header.Set(extensionHeaders[name], value)
	}
	return nil
}

func (c *config) isApicurioV2() bool { return strings.HasSuffix(c.apicurioBase, "/v2") }

// apicurioKind returns whether an id is Apicurio's globalId or contentId. An id from a header comes with that kind. The
// prefix of a body does not say, so the parameter apicurio_id decides, or else the defaults of Apicurio's serializers.
func (c *config) apicurioKind(kind string) string {
	switch {
	case kind == "globalId", kind == "contentId":
		return kind
	case kind == "id" && !c.isApicurioV2(): // an id of 32 bits, with version 3
		return cmp.Or(c.query.Get(paramApicurioID), "contentId")
	}
	return cmp.Or(c.query.Get(paramApicurioID), "globalId")
}
