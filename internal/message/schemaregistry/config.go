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

// The parameters of a URL. Those for TLS and OAuth are named as in a Kafka URL.
const (
	paramTokenURL   = "oauth_token_url"
	paramScope      = "oauth_scope"
	paramExtensions = "oauth_extensions"
	paramApicurioID = "apicurio_id"
)

var (
	parameters = slices.Concat(tlsfiles.Parameters, []string{paramTokenURL, paramScope, paramExtensions, paramApicurioID})

	// extensionHeaders are what Confluent Cloud wants beside a token.
	extensionHeaders = map[string]string{"logicalCluster": "target-sr-cluster", "identityPoolId": "Confluent-Identity-Pool-Id"}

	apicurioPath = regexp.MustCompile(`^(.*/apis/)(registry|ccompat)/v\d+$`)
)

type config struct {
	base         string // without login and parameters
	apicurioBase string // empty for other registries
	onlyApicurio bool   // base does not have Confluent's API
	login        *url.Userinfo
	query        url.Values
	header       http.Header
	tls          *tls.Config
}

func parseConfig(rawURL string) (*config, error) {
	u, err := address.Parse(rawURL)
	if err != nil {
		return nil, err
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
		return nil, errors.New("it must be a URL such as https://KEY:SECRET@HOST:8081")
	}
	c := &config{base: strings.TrimRight(u.Scheme+"://"+u.Host+u.EscapedPath(), "/"), login: u.User, query: query, header: http.Header{}}
	if match := apicurioPath.FindStringSubmatch(c.base); match != nil {
		c.onlyApicurio = match[2] == "registry"
		c.apicurioBase = c.base
		if !c.onlyApicurio {
			c.apicurioBase = match[1] + "registry/v2"
		}
	}
	if err := errors.Join(c.checkParameters(u.Scheme), c.checkTokenURL(), c.readExtensions()); err != nil {
		return nil, err
	}
	c.tls, err = tlsfiles.Config(query, "", nil)
	return c, err
}

func (c *config) checkParameters(scheme string) error {
	for name := range c.query {
		if !slices.Contains(parameters, name) { // its name may be the rest of a password
			return fmt.Errorf("it has an unknown parameter: use only %s", strings.Join(parameters, ", "))
		}
		if scheme != "https" && slices.Contains(tlsfiles.Parameters, name) {
			return fmt.Errorf("%s needs https://", name)
		}
	}
	if kind := c.query.Get(paramApicurioID); kind != "" && (!c.onlyApicurio || kind != "globalId" && kind != "contentId") {
		return errors.New("apicurio_id must be globalId or contentId, and needs a path such as /apis/registry/v3")
	}
	return nil
}

func (c *config) checkTokenURL() error {
	if !c.query.Has(paramTokenURL) && !c.query.Has(paramScope) {
		return nil
	}
	u, err := address.Parse(c.query.Get(paramTokenURL))
	if err != nil || u.Host == "" || u.User != nil || u.Scheme != "https" && (u.Scheme != "http" || !address.Loopback(u.Hostname())) {
		return errors.New("oauth_token_url must be an https URL without a login")
	}
	if c.login.Username() == "" {
		return errors.New("oauth_token_url needs a client, as in https://ID:SECRET@HOST")
	}
	return nil
}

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

// apicurioKind says what an id in a body counts. The body does not tell, so it goes by the serializers' defaults.
func (c *config) apicurioKind(kind string) string {
	switch {
	case kind == "globalId", kind == "contentId":
		return kind
	case kind == "id" && !strings.HasSuffix(c.apicurioBase, "/v2"):
		return cmp.Or(c.query.Get(paramApicurioID), "contentId")
	}
	return cmp.Or(c.query.Get(paramApicurioID), "globalId")
}
