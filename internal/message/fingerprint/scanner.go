package fingerprint

import (
	"bytes"
	"strings"
	"unicode/utf8"
)

// maxTitle is how much of a title tells failures apart, in bytes. What comes later is
// mostly the message itself.
const maxTitle = 256

// scanner reads a line once, from left to right, and writes its title. It runs for every parked message, and a regular
// expression with the same rules takes twenty times as long.
type scanner struct {
	in  string
	pos int
	out []byte

	// previousWord and lastWord are the last two words without digits. They decide whether a number or a quoted text
	// after them is kept.
	previousWord, lastWord string
	lastWordEnd            int

	// closingQuote is the index of the quote that ends a quoted text which is kept.
	closingQuote int

	former  bool // leaves out the rules of scanner_values.go
	current bool // adds those that release dedfd39e lacks

	keepsPaths bool // such as `$.lines[0].qty`, which release bb6f8e85 took for a value

	values []Value // nil unless somebody asks for them
}

func (s *scanner) scan() string {
	s.out = make([]byte, 0, min(len(s.in), maxTitle)+utf8.UTFMax)
	s.closingQuote = -1
	for s.pos < len(s.in) && len(s.out) < maxTitle {
		switch c := s.in[s.pos]; {
		case c >= utf8.RuneSelf && !s.former && s.readWide():
		case isWordByte(c):
			s.readWord()
		case s.atNumberSign():
			s.pos++
		case s.opensQuote(c):
			s.readQuote(c)
		case c == '[' && s.readIPv6():
		case c <= ' ':
			s.writeSpace()
		default:
			s.copy(1)
		}
	}
	return strings.TrimSpace(string(s.out[:truncatedLength(s.out)]))
}

// opensQuote tells a quote from an apostrophe.
func (s *scanner) opensQuote(c byte) bool {
	return c == '"' || c == '`' || c == '\'' && !s.afterWord()
}

// truncatedLength is how much of a title to keep: its last character may be cut.
func truncatedLength(title []byte) int {
	n := min(len(title), maxTitle)
	for n > 0 && n < len(title) && !utf8.RuneStart(title[n]) {
		n--
	}
	return n
}

func (s *scanner) copy(n int) {
	s.out = append(s.out, s.in[s.pos:s.pos+n]...)
	s.pos += n
}

func (s *scanner) writeSpace() {
	if n := len(s.out); n > 0 && s.out[n-1] != ' ' {
		s.out = append(s.out, ' ')
	}
	s.pos++
}

// mask writes a # for the next n bytes, or lets the one that is there stand for them, too:
// a list or a date is one thing, however many parts it has.
func (s *scanner) mask(n int) {
	s.writePlaceholder(s.in[s.pos : s.pos+n])
	s.pos += n
}

func (s *scanner) writePlaceholder(text string) {
	var gap []byte
	if s.afterPlaceholder() {
		end := len(bytes.TrimRight(s.out, separators))
		s.out, gap = s.out[:end], s.out[end:]
	} else {
		s.out = append(s.out, '#')
	}
	switch at, last := len(s.out)-1, len(s.values)-1; {
	case s.values == nil:
	case last < 0 || s.values[last].At != at:
		s.values = append(s.values, Value{at, text})
	case len(s.values[last].Text) < maxTitle:
		s.values[last].Text += string(gap) + text
	}
}

const separators = " ,;:./|+-="

// afterPlaceholder reports whether nothing but punctuation was written since the last #.
func (s *scanner) afterPlaceholder() bool {
	return bytes.HasSuffix(bytes.TrimRight(s.out, separators), []byte("#"))
}

// atNumberSign reports whether a number has its sign here.
func (s *scanner) atNumberSign() bool {
	rest := s.in[s.pos:]
	return (rest[0] == '-' || rest[0] == '+') && len(rest) > 1 && isDigit(rest[1]) && !s.afterWord()
}

func (s *scanner) afterWord() bool { return s.pos > 0 && isWordByte(s.in[s.pos-1]) && !s.afterWide() }

// readWord reads a run of letters, digits, _ and -. A URL and a mail address begin with one.
func (s *scanner) readWord() {
	n := s.wordLength(s.in[s.pos:])
	rest := s.in[s.pos+n:]
	if strings.HasPrefix(rest, "://") {
		s.readURL(n + len("://"))
		return
	}
	if n := s.emailLength(s.in[s.pos:]); n > 0 {
		s.mask(s.beforeWide(s.in[s.pos : s.pos+n]))
		return
	}
	word := s.in[s.pos : s.pos+n]
	switch {
	case !s.former && s.readKnownWord(word, rest):
		return
	case strings.ContainsAny(word, "0123456789"):
		s.readNumber(word)
		return
	case (word == "UTC" || word == "GMT" || word == "m" && strings.HasPrefix(rest, "=+")) && s.afterPlaceholder(): // of a time
		s.mask(n)
		return
	case len(word) >= 16 && strings.Trim(word, "abcdefABCDEF") == "":
		s.mask(n)
		return
	}
	s.copy(n)
	s.previousWord = s.lastWord
	s.lastWord = word
	s.lastWordEnd = s.pos
}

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

// readNumber reads a word with a digit in it, and what belongs to it: 1.5s, 03:01:22, 80 %.
func (s *scanner) readNumber(word string) {
	if s.isErrorCode(word) || isShortName(word) {
		s.copy(len(word))
		return
	}
	n, dots := len(word), 0
	for {
		rest := s.in[s.pos+n:]
		if len(rest) < 2 || strings.IndexByte(".,:", rest[0]) < 0 {
			break
		}
		next := rest[1 : 1+s.wordLength(rest[1:])]
		if !strings.ContainsAny(next, "0123456789") {
			break
		}
		if rest[0] == ':' && dots == 3 {
			s.mask(n)
			s.readPort(next)
			return
		}
		if rest[0] == '.' {
			dots++
		}
		n += 1 + len(next)
	}
	s.mask(n)
	if s.pos < len(s.in) && s.in[s.pos] == '%' {
		s.pos++
	}
}

// readPort reads the port of an address. It says which service did not answer, unless it
// is one that the system gave a client.
func (s *scanner) readPort(port string) {
	const firstOfClients = "32768"
	if len(port) < len(firstOfClients) || port < firstOfClients {
		s.copy(1 + len(port))
		return
	}
	s.pos += 1 + len(port)
}

// readIPv6 reads an address in brackets.
func (s *scanner) readIPv6() bool {
	end := strings.IndexByte(s.in[s.pos:], ']')
	if end < 0 {
		return false
	}
	address, _, _ := strings.Cut(s.in[s.pos+1:s.pos+end], "%")
	if strings.Count(address, ":") < 2 || strings.Trim(address, "0123456789abcdefABCDEF:.") != "" {
		return false
	}
	s.mask(end + 1)
	if rest := s.in[s.pos:]; len(rest) > 1 && rest[0] == ':' && isDigit(rest[1]) {
		s.readPort(rest[1 : 1+wordLength(rest[1:])])
	}
	return true
}

// readQuote reads a quoted text. It is somebody's value and replaced, unless the word
// before it says that it names a thing of the program, or tells what went wrong.
func (s *scanner) readQuote(quote byte) {
	if s.pos == s.closingQuote {
		s.copy(1)
		return
	}
	within := len(s.in)
	if s.closingQuote > s.pos {
		within = s.closingQuote
	}
	end := s.closingQuoteIndex(s.in[s.pos+1:within], quote)
	switch {
	case end < 0:
		s.copy(1)
	case s.closingQuote < s.pos && (s.keepsQuote(end) || s.atQuotedPath() || s.isJSONKey(end) || strings.Contains(s.in[s.pos:s.pos+end], "://")):
		s.closingQuote = s.pos + 1 + end
		s.copy(1)
	default:
		s.mask(end + 2)
	}
}

// closingQuoteIndex is where a quoted text ends, or -1.
func (s *scanner) closingQuoteIndex(text string, quote byte) int {
	for i := 0; i < len(text); i++ {
		switch {
		case text[i] == '\\':
			i++
		case text[i] == quote && (quote != '\'' || i+1 == len(text) || s.wordLength(text[i+1:]) == 0):
			return i
		}
	}
	return -1
}

// adjacentWord returns the last word in lower case, if it comes directly before the current position.
func (s *scanner) adjacentWord() string {
	const near = 3 // bytes between them, as ": "
	if s.pos-s.lastWordEnd > near {
		return ""
	}
	return strings.ToLower(s.lastWord)
}

// keepsQuotedText reports whether the word before a quoted text says that its words matter.
func (s *scanner) keepsQuotedText() bool {
	word := strings.TrimSuffix(s.adjacentWord(), "s")
	return strings.HasSuffix(word, "error") || strings.HasSuffix(word, "exception") || keepQuoteAfter[word] ||
		word == "name" && s.previousWord == "NameError" || word == "named" && s.previousWord == "module"
}

// keepQuoteAfter are words before the names of a program's own things, and before texts that say
// what went wrong.
var keepQuoteAfter = wordSet(`attribute column constraint exchange field function header host index invoke key method
	module parameter property queue reading relation schema stream table topic type variable
	code desc description detail error_description error_message errormessage exceptionmessage message msg reason title`)

// isJSONKey reports whether the quoted text, of n bytes, is the name of a field.
func (s *scanner) isJSONKey(n int) bool {
	before := bytes.TrimRight(s.out, " ")
	return len(before) > 0 && (before[len(before)-1] == '{' || before[len(before)-1] == ',') &&
		strings.HasPrefix(s.in[s.pos+n+2:], ":")
}

// isErrorCode reports whether a word with a digit says what went wrong, and is not a value from the message.
func (s *scanner) isErrorCode(word string) bool {
	last, before := s.adjacentWord(), strings.ToLower(s.previousWord)
	field := last == "code" && s.in[s.lastWordEnd] == '"' // of JSON
	switch {
	case strings.HasPrefix(word, "ORA-"), field && len(word) <= 8:
		return true
	case strings.Trim(word, "0123456789") != "":
		return last == "sqlstate"
	case last == "":
		return false
	case keepNumberAfter[last], before == "exit":
		return true
	case last == "error" && s.in[s.lastWordEnd] != ':', last == "code" && before == "error":
		return len(word) >= 3 && len(word) <= 5
	default:
		return keepStatusAfter[last] && len(word) == 3 && (word[0] == '4' || word[0] == '5')
	}
}

// keepNumberAfter are words whose number always says what went wrong, or where.
var keepNumberAfter = wordSet("sqlstate port errno exit")

// keepStatusAfter are words before the status code of a response.
var keepStatusAfter = wordSet("status code http answered returned responded response")

func wordSet(list string) map[string]bool {
	set := map[string]bool{}
	for _, word := range strings.Fields(list) {
		set[word] = true
	}
	return set
}

// isShortName reports whether a word with a digit is a name, as S3, EC2 and IPv4 are.
func isShortName(word string) bool {
	const most = 8
	letters := strings.TrimLeft(word, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ")
	before := len(word) - len(letters)
	if before < 1 || before > 5 || len(word) > most || !isDigit(letters[0]) {
		return false
	}
	return len(letters) <= 3 && strings.IndexFunc(letters[1:], func(r rune) bool { return r < 'A' || r > 'z' || r == '_' }) < 0
}

// emailLength is the length of the mail address that text begins with, or 0.
func (s *scanner) emailLength(text string) int {
	inWord := func(c byte) bool { return isWordByte(c) || c == '-' && s.current }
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

// wordLength is the length of the word that text begins with.
func wordLength(text string) int {
	n := 0
	for n < len(text) && (isWordByte(text[n]) || text[n] == '-' && n > 0) {
		n++
	}
	for n > 0 && text[n-1] == '-' {
		n--
	}
	return n
}

func isWordByte(c byte) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || isDigit(c) || c == '_' || c >= utf8.RuneSelf
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }
