package app

import (
	"cmp"
	"slices"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/broker/jetstream"
	"github.com/holdfast-mq/holdfast/credentials"
	"github.com/holdfast-mq/holdfast/internal/connection/address"
	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
)

// A URL with a password may have been read from a file, which a secrets manager rewrites when the password rotates.
// Package rotation finds the file's latest URL by the original one. The functions here let clients take their login
// from the latest URL each time they connect.

// databaseCredentials returns the rotating login of a database, or nil if its URL cannot change. Until the URL has
// changed, the login is empty. The store then takes it from the URL itself, where it understands more forms than
// net/url does.
func databaseCredentials(original string) credentials.Source {
	return rotation.Credentials(original, func(url string) (user, password string, err error) {
		if url == original {
			return "", "", nil
		}
		return databaseLogin(url)
	})
}

// databaseLogin returns the login of a database's URL, which may be in its parameters.
func databaseLogin(url string) (user, password string, err error) {
	list, err := address.ParseList(address.Database(url))
	if err != nil {
		return "", "", err
	}
	query := list[0].Query()
	password, _ = list[0].User.Password()
	return cmp.Or(query.Get("user"), list[0].User.Username()), cmp.Or(query.Get("password"), password), nil
}

// withRotatingLogin makes conf take its password or token from the latest version of url, at each connect. url may list
// several servers. conf stays as it is unless url can change and has one login for all servers.
func withRotatingLogin(conf jetstream.Config, url string) jetstream.Config {
	list, err := address.ParseList(conf.URL)
	if err != nil || !rotation.Tracked(url) || list[0].User == nil {
		return conf
	}
	login := list[0].User.String()
	for _, u := range list {
		if u.User != nil && u.User.String() != login {
			return conf // the option below cannot tell which server the client is connecting to
		}
		u.User = nil // the client prefers a login in the URL to one in its options
	}
	conf.URL = address.Join(list)
	conf.Options = append(slices.Clip(conf.Options), func(o *nats.Options) error { // the driver applies it at each connect
		latest, err := address.ParseList(rotation.Latest(url))
		if err != nil {
			return err
		}
		if password, has := latest[0].User.Password(); has {
			return nats.UserInfo(latest[0].User.Username(), password)(o)
		}
		return nats.Token(latest[0].User.Username())(o)
	})
	return conf
}
