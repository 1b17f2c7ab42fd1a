package fingerprint

import (
	"strings"
)

// The former rules share the functions and lists of this file. Add new libraries in trace_parse.go.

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

func nodePlace(frame string) string {
	function, file, named := strings.Cut(strings.TrimPrefix(frame, "async "), " (")
	if !named {
		file = function
		function = ""
	}
	hasLine := strings.Contains(file, ":")
	constructsError := strings.HasPrefix(function, "new ") && strings.HasSuffix(function, "Error")
	if isLibraryFile(file) || !hasLine || constructsError {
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
		class = strings.TrimRight(before(name, "<"), ".+")
		method = before(name[at+1:], ">")
	}
	return afterLast(class, ".") + "." + before(strings.TrimPrefix(method, "lambda$"), "$")
}

var goStandard = wordSet("panic runtime internal reflect sync strings bytes strconv slices maps sort math time regexp encoding net database io bufio os fmt log text html context crypto container testing")

func isGoLibrary(function, file string) bool {
	if goStandard[goRootPackage(function)] || isLibraryFile(file) {
		return true
	}
	isInModuleCache := strings.Contains(file, "@v") // as in gorm.io/gorm@v1.0.0/run.go
	return isInModuleCache || strings.HasPrefix(function, "github.com/holdfast-mq/holdfast.")
}

// goRootPackage returns the first part of a Go function's name, such as "net" for net/http.(*Client).Do.
func goRootPackage(function string) string { return before(before(function, "/"), ".") }
