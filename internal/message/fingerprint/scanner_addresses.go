package fingerprint

import "strings"

// readURL keeps the host: that is who failed.
func (s *scanner) readURL(n int) {
	s.pos += n
	end := s.urlLength()
	if end < 0 {
		end = len(s.in) - s.pos
	}
	url := strings.TrimRight(s.in[s.pos:s.pos+end], ".,:;")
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
	s.out = s.out[:len(s.out)-1]
	if port != "" {
		s.out = append(append(s.out, ':'), port...)
	}
	s.out = append(s.out, '/')
	s.out = append(s.out, s.missingResource(url)...)
	s.pos += len(url)
}

// urlLength is the length of the rest of a URL, or -1 if it ends with the line. It may contain an apostrophe.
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

// missingResource returns the collection in a URL that was not found, such as "customers/".
func (s *scanner) missingResource(url string) string {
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

// emailLength is the length of the mail address that text begins with, or 0.
func (s *scanner) emailLength(text string) int {
	inWord := func(c byte) bool {
		if c == '-' {
			return s.sinceFourthRules
		}
		return isWordByte(c)
	}
	name := 0
	for name < len(text) && (inWord(text[name]) || strings.IndexByte(".+%", text[name]) >= 0) {
		name++
	}
	if name == len(text) || text[name] != '@' {
		return 0
	}
	host := name + 1
	for host < len(text) && (inWord(text[host]) || text[host] == '.') {
		host++
	}
	host = len(strings.TrimRight(text[:host], "."))
	if host == name+1 {
		return 0
	}
	return host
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

// readPort reads the port of an address. It says which service did not answer, unless it
// is one that the system gave a client.
func (s *scanner) readPort(port string) {
	if len(port) < len(firstClientPort) || port < firstClientPort {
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
	return inClientRange || s.previousWord == "from"
}
