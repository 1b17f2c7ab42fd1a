package fingerprint

import (
	"cmp"
	"strings"
)

func isLibraryFile(file string) bool {
	file = strings.ReplaceAll(file, `\`, "/")
	return containsAny(file, "site-packages/", "dist-packages/", "/lib/python", "/lib64/python", "/Lib/", "node_modules/", "/vendor/", "/gems/", "/lib/ruby/",
		"/pkg/mod/", "/usr/share/", "/rustc/", "/.cargo/") || hasAnyPrefix(file, "<", "node:", "internal/", "[internal")
}

// libraryPackages begin the names of classes on the JVM and in .NET, whose frames have no telling path.
var libraryPackages = strings.Fields(`java. javax. jakarta. jdk. sun. com.sun. kotlin. kotlinx. scala. clojure. groovy. akka. reactor. feign. okhttp3. okio. retrofit2.
	org.apache. org.springframework. org.hibernate. org.postgresql. org.h2. org.sqlite. org.mariadb. org.eclipse. org.glassfish. org.jboss. org.jooq. org.json. org.yaml.
	org.joda. org.bson. org.jsoup. org.mybatis. org.codehaus. com.fasterxml. tools.jackson. com.google. com.mysql. com.mongodb. com.zaxxer. com.rabbitmq. com.amazonaws.
	com.microsoft. com.azure. com.squareup. com.alibaba. com.auth0. com.opencsv. com.stripe. software.amazon. oracle. redis.clients. io.netty. io.grpc. io.lettuce.
	io.vertx. io.quarkus. io.micronaut. io.smallrye. io.jsonwebtoken. io.confluent. io.micrometer. io.opentelemetry.
	System. Microsoft. Newtonsoft. Npgsql. MassTransit. NServiceBus. Rebus. EasyNetQ. RabbitMQ. Polly. Dapper. FluentValidation. AutoMapper. MediatR. StackExchange.
	MongoDB. Amazon. Azure. Grpc.`)

// placeOf has no line number and no directory, because those change with every release.
func placeOf(function, file string) string {
	file = before(afterLast(file, `/\`), ":")
	if function == "" || strings.ContainsAny(function, "<{") {
		return file
	}
	return function + " (" + file + ")"
}

// atPlace reads the frames of Java, .NET and Node, which begin with "at".
func atPlace(text string) string {
	for l := range strings.Lines(text) {
		frame, ok := strings.CutPrefix(strings.TrimSpace(l), "at ")
		if !ok || !indented(l) || strings.HasPrefix(frame, "[") {
			continue
		}
		read := nodePlace
		if name, _, call := strings.Cut(frame, "("); call && !strings.Contains(name, " ") {
			read = methodPlace
		}
		if place := read(frame); place != "" {
			return place
		}
	}
	return ""
}

func nodePlace(frame string) string {
	function, file, named := strings.Cut(strings.TrimPrefix(frame, "async "), " (")
	if !named {
		function, file = "", function
	}
	if isLibraryFile(file) || !strings.Contains(file, ":") || strings.HasPrefix(function, "new ") && strings.HasSuffix(function, "Error") {
		return ""
	}
	return placeOf(afterLast(before(function, " [as "), "."), file) // the receiver depends on the caller
}

// methodPlace returns class and method, without the numbers that compilers give to lambdas.
func methodPlace(frame string) string {
	name := afterLast(before(frame, "("), "/")
	if hasAnyPrefix(name, libraryPackages...) || containsAny(name, "$$", "$Proxy") || !strings.Contains(name, ".") {
		return ""
	}
	method := afterLast(name, ".")
	class := strings.TrimRight(strings.TrimSuffix(name, method), ".")
	if at := strings.LastIndex(name, "<"); at > 0 {
		class, method = strings.TrimRight(before(name, "<"), ".+"), before(name[at+1:], ">")
	}
	return afterLast(class, ".") + "." + before(strings.TrimPrefix(method, "lambda$"), "$")
}

// goPlace reads the first goroutine, below the code that has recovered.
func goPlace(text string) string {
	text = before(after(text, "\ngoroutine "), "\n\n")
	text = text[max(strings.LastIndex(text, "\npanic("), 0):]
	var call string
	for l := range strings.Lines(text) {
		if end := strings.LastIndex(call, "("); indented(l) && end > 0 && !isGoLibrary(call[:end], strings.TrimSpace(l)) {
			return before(afterLast(call[:end], "/"), ".func")
		}
		call = l
	}
	return ""
}

var goStandard = wordSet("panic runtime internal reflect sync strings bytes strconv slices maps sort math time regexp encoding net database io bufio os fmt log text html context crypto container testing")

func isGoLibrary(function, file string) bool {
	return goStandard[before(before(function, "/"), ".")] || isLibraryFile(file) || strings.Contains(file, "@v") ||
		strings.HasPrefix(function, "github.com/holdfast-mq/holdfast.")
}

// readPHP reads the first trace, which is the innermost. Each frame names a function and the file of its caller.
func readPHP(text, line string) cause {
	head, frames, _ := strings.Cut(text, "\nStack trace:\n")
	c, file := cause{line: cmp.Or(after(line, "Uncaught "), line)}, ""
	if at := strings.LastIndex(head, " in "); at >= 0 {
		file = head[at+len(" in "):]
		c.line = before(strings.TrimSuffix(c.line, head[at:]), ", called in ")
	}
	for l := range strings.Lines(before(frames, "\n\n")) {
		caller, call, _ := strings.Cut(after(l, " "), ": ")
		builtIn := strings.Replace(strings.TrimSuffix(caller, ")"), "(", ":", 1) == file
		if file != "" && !isLibraryFile(file) && !builtIn {
			c.place = placeOf(afterLast(before(call, "("), `\`), before(file, "("))
			break
		}
		file = caller
	}
	return c
}

// readRuby reads the last exception, which is the innermost. Its line begins with a frame.
func readRuby(text, line string) cause {
	c := cause{line: line}
	for l := range strings.Lines(text) {
		file, rest, ok := strings.Cut(strings.TrimPrefix(strings.TrimSpace(l), "from "), ":in ")
		if !ok {
			continue
		}
		function, message, _ := strings.Cut(rest, "': ")
		if message != "" && !indented(l) {
			c = cause{line: message}
		}
		function = afterLast(strings.Trim(function, "`'"), " #.")
		if c.place == "" && !isLibraryFile(file) && !rubyBuiltIns[function] {
			c.place = placeOf(function, file)
		}
	}
	return c
}

// rubyBuiltIns appear in a trace with the file of their caller.
var rubyBuiltIns = wordSet("fetch Integer Float BigDecimal + - * / % < > [] sum each map new initialize open read parse iso8601 strptime")
