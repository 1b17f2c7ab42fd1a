package address

import (
	"errors"
	"net/url"
	"regexp"
	"strings"
)

const maxHosts = 64

var errTooManyHosts = errors.New("it has more than 64 hosts")

var (
	// nextURL matches the separator between two URLs. Its group is the second URL's scheme.
	nextURL = regexp.MustCompile(`\s*[,;]\s*([a-zA-Z]+://)`)
	// urlParts splits a URL into the scheme with the login, the hosts, and the rest.
	urlParts = regexp.MustCompile(`^([^:/]+://(?:[^/?#]*@)?)([^/?#]*)(.*)$`)
)

// ParseList reads the servers of one cluster: URLs joined by "," or ";", or one URL with hosts joined by ",". It
// returns one URL for each host, and at least one. Its errors show nothing of raw.
func ParseList(raw string) ([]*url.URL, error) {
	var list []*url.URL
	for _, part := range splitURLs(raw) {
		if err := Check(part); err != nil {
			return nil, err
		}
		for _, one := range splitHosts(part) {
			u, err := Parse(one)
			if err != nil {
				return nil, err
			}
			list = append(list, u)
		}
		if len(list) > maxHosts {
			return nil, errTooManyHosts
		}
	}
	// If only a later URL has a login, the separator may really be a part of the first URL's password.
	if list[0].User == nil && strings.Contains(raw, "@") {
		return nil, errSplit
	}
	return list, nil
}

func splitURLs(raw string) (urls []string) {
	start := 0
	for _, at := range nextURL.FindAllStringSubmatchIndex(raw, maxHosts+1) {
		urls = append(urls, raw[start:at[0]]) // up to the separator
		start = at[2]                         // the start of the next scheme
	}
	return append(urls, raw[start:])
}

// splitHosts turns a URL with several hosts into one URL for each host.
func splitHosts(raw string) (urls []string) {
	parts := urlParts.FindStringSubmatch(raw)
	if parts == nil {
		return []string{raw}
	}
	for host := range strings.SplitSeq(parts[2], ",") {
		urls = append(urls, parts[1]+strings.TrimSpace(host)+parts[3])
		if len(urls) > maxHosts {
			break
		}
	}
	return urls
}

// Join is the reverse of [ParseList]. Its result contains the passwords.
func Join(list []*url.URL) string {
	texts := make([]string, len(list))
	for i, u := range list {
		texts[i] = u.String()
	}
	return strings.Join(texts, ",")
}
