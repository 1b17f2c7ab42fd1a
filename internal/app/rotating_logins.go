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

// databaseCredentials follows the file of a database's URL. Until that changes, it leaves the login to the store, which
// reads more forms than net/url.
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

// withRotatingLogin makes conf take its password or token from the latest version of url, at each connect.
func withRotatingLogin(conf jetstream.Config, url string) jetstream.Config {
	list, err := address.ParseList(conf.URL)
	if err != nil || !rotation.Tracked(url) || list[0].User == nil {
		return conf
	}
	login := list[0].User.String()
	for _, u := range list {
		if u.User != nil && u.User.String() != login {
			return conf // the client does not say which server it asks for
		}
		u.User = nil // it would take precedence
	}
	conf.URL = address.Join(list)
	conf.Options = append(slices.Clip(conf.Options), func(o *nats.Options) error { // the driver applies it at each connect
		now, err := address.ParseList(rotation.Latest(url))
		if err != nil {
			return err
		}
		if password, has := now[0].User.Password(); has {
			return nats.UserInfo(now[0].User.Username(), password)(o)
		}
		return nats.Token(now[0].User.Username())(o)
	})
	return conf
}
