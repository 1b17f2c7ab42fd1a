package fingerprint

import "strings"

// The scanner's rules for URLs, mail addresses and network addresses. The scanner masks the values in an error's line
// with #. Of an address, it keeps what says which service has failed: the host's name and the server's port.

// readURL reads a URL, whose scheme with "://" has schemeLength bytes. It keeps the host and the port, and masks the
// host's labels that have a digit. https://u:pw@db1.shop.example:8443/orders/7 becomes //#.shop.example:8443/.
func (s *scanner) readURL(schemeLength int) {
	s.pos += schemeLength
	length := s.urlLength()
	if length < 0 {
		length = len(s.in) - s.pos
	}
	url := strings.TrimRight(s.in[s.pos:s.pos+length], ".,:;") // punctuation of the sentence
	host, _, _ := strings.Cut(url, "/")
	host, _, _ = strings.Cut(host, "?")
	host = host[strings.LastIndexByte(host, '@')+1:]
	s.out = append(s.out, "//"...)
	name, port, _ := strings.Cut(host, ":")
	for label := range strings.SplitSeq(name, ".") {
		if strings.ContainsAny(label, "0123456789") {
			s.writePlaceholder(label)
		} else {
			s.out = append(s.out, label...)
		}
		s.out = append(s.out, '.')
	}
	s.out = s.out[:len(s.out)-1] // the dot after the last label
	if port != "" {
		s.out = append(append(s.out, ':'), port...)
	}
	s.out = append(s.out, '/')
	s.out = append(s.out, s.notFoundCollection(url)...)
	s.pos += len(url)
}

// urlLength returns the length of the rest of a URL, or -1 if it reaches the end of the line. A quote ends it, but an
// apostrophe inside a word does not.
func (s *scanner) urlLength() int {
	rest := s.in[s.pos:]
	for i := range len(rest) {
		isApostrophe := rest[i] == '\'' && i+1 < len(rest) && isWordByte(rest[i+1])
		if isApostrophe && !s.firstRulesOnly {
			continue
		}
		if strings.IndexByte(" \t\n\"'`<>)]}", rest[i]) >= 0 {
			return i
		}
	}
	return -1
}

// notFoundCollection returns what kind of thing a URL names, if the error says "Not Found". That is "customers/" for
// host/v1/customers/42: the first directory that looks like a plural. It keeps a missing customer and a missing product
// in different groups.
func (s *scanner) notFoundCollection(url string) string {
	if s.firstRulesOnly || !strings.Contains(s.in, "Not Found") {
		return ""
	}
	parts := strings.Split(before(url, "?"), "/")
	for i := 1; i < len(parts)-1; i++ {
		if p := parts[i]; strings.HasSuffix(p, "s") && !strings.ContainsAny(p, "0123456789") {
			return p + "/"
		}
	}
	return ""
}

// emailLength returns the length of the mail address with which text begins, or 0.
func (s *scanner) emailLength(text string) int {
	inWord := func(c byte) bool {
		if c == '-' {
			return s.sinceFourthRules
		}
		return isWordByte(c)
	}
	atSign := 0
	for atSign < len(text) && (inWord(text[atSign]) || strings.IndexByte(".+%", text[atSign]) >= 0) {
		atSign++
	}
	if atSign == len(text) || text[atSign] != '@' {
		return 0
	}
	end := atSign + 1
	for end < len(text) && (inWord(text[end]) || text[end] == '.') {
		end++
	}
	end = len(strings.TrimRight(text[:end], "."))
	if end == atSign+1 {
		return 0
	}
	return end
}

// ipv6Length returns the length of the IPv6 address whose opening bracket is at the current position, or 0.
func (s *scanner) ipv6Length() int {
	end := strings.IndexByte(s.in[s.pos:], ']')
	if end < 0 {
		return 0
	}
	address, _, _ := strings.Cut(s.in[s.pos+1:s.pos+end], "%") // a zone may follow, as in [fe80::1%eth0]
	if strings.Count(address, ":") < 2 || strings.Trim(address, "0123456789abcdefABCDEF:.") != "" {
		return 0
	}
	return end + 1
}

// readIPv6 reads an address in brackets, and its port, as in [2001:db8::1]:5432.
func (s *scanner) readIPv6() {
	s.mask(s.ipv6Length())
	if rest := s.in[s.pos:]; len(rest) > 1 && rest[0] == ':' && isDigit(rest[1]) {
		s.readPort(rest[1 : 1+wordLength(rest[1:])])
	}
}

// firstClientPort begins the range from which Linux gives ports to clients. It is compared as text.
const firstClientPort = "32768"

// readPort reads the colon and the port after an address. It keeps a server's port, which says which service did not
// answer. It drops a client's, which differs between connections.
func (s *scanner) readPort(port string) {
	if len(port) < len(firstClientPort) || port < firstClientPort { // a server's port
		s.copy(1 + len(port))
		return
	}
	s.pos += 1 + len(port)
}

// isClientPort recognises the number in "port 50123" and in "from 10.0.0.1 port 812", which differs between connections.
func (s *scanner) isClientPort(word string) bool {
	if !isDigit(word[0]) || s.adjacentWord() != "port" {
		return false
	}
	inClientRange := len(word) == len(firstClientPort) && word >= firstClientPort
	return inClientRange || s.wordBeforeLast == "from"
}
