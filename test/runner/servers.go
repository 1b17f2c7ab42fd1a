package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
)

var managedServers = []string{"rabbitmq3", "rabbitmq4.2", "rabbitmq4", "postgres", "mariadb", "mysql", "kafka3", "kafka4"}

// serverSet is the servers that scripts/services runs for one part. Tests start all others themselves.
type serverSet struct {
	name    string
	servers []string
}

func newServerSet(p part) serverSet {
	s := serverSet{name: "test-" + p.name}
	for _, name := range p.needs {
		if slices.Contains(managedServers, name) {
			s.servers = append(s.servers, name)
		}
	}
	return s
}

// start starts the servers that are installed, empty, and returns the environment in which tests find them.
func (s serverSet) start(ctx context.Context) ([]string, error) {
	if len(s.servers) == 0 {
		return nil, nil
	}
	if err := s.remove(ctx); err != nil { // a run that was killed leaves its servers
		return nil, err
	}
	status, err := s.services(ctx, "status")
	if err != nil {
		return nil, err
	}
	env := []string{"HOLDFAST_RABBITMQS=" + s.versionsOf("rabbitmq"), "HOLDFAST_KAFKAS=" + s.versionsOf("kafka"), "HOLDFAST_MYSQLS=" + s.versionsOf("mariadb", "mysql")}
	installed := slices.DeleteFunc(slices.Clone(s.servers), func(name string) bool { return strings.Contains(status, name+" not available") })
	if len(installed) == 0 {
		return env, nil
	}
	if _, err := s.services(ctx, append([]string{"start"}, installed...)...); err != nil {
		return nil, err
	}
	addresses, err := os.ReadFile(".services-" + s.name + ".env")
	for _, line := range strings.Fields(string(addresses)) {
		if strings.HasPrefix(line, "HOLDFAST_") {
			env = append(env, line)
		}
	}
	return append(env, "HOLDFAST_SET="+s.name), err
}

func (s serverSet) versionsOf(products ...string) string {
	var names []string
	for _, name := range s.servers {
		if slices.Contains(products, strings.TrimRight(name, "0123456789.")) {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}

func (s serverSet) remove(ctx context.Context) (err error) {
	for _, name := range s.servers {
		_, removeErr := s.services(ctx, "remove", name)
		err = errors.Join(err, removeErr)
	}
	if err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(".services-"+s.name), os.RemoveAll(".services-"+s.name+".env"))
}

func (s serverSet) services(ctx context.Context, args ...string) (string, error) {
	return output(command(ctx, []string{"HOLDFAST_SET=" + s.name}, "scripts/services", args...))
}
