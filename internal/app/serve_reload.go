package app

import (
	"errors"
	"maps"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
)

// Succeed prepares k, which has opened nothing yet, to replace previous. It takes over the known virtual hosts, and the connections that both need.
// It fails if the change needs a restart. Afterwards, close one of the two with [StoreService.CloseExcept].
func (k *StoreService) Succeed(previous *StoreService) error {
	was, now := previous.Config, k.Config
	now.inheritVirtualHosts(was)
	keepRotated(&now.Store.URL, was.Store.URL)
	for _, b := range now.Brokers {
		for _, old := range was.Brokers {
			if old.Name == b.Name {
				keepRotated(&b.Config.URL, old.Config.URL)
			}
		}
	}
	for _, old := range was.Brokers {
		// A second client would connect to the server of the first, which then closes.
		if schemeOf(old.Config.URL) == "embedded" && !slices.ContainsFunc(now.Brokers, func(b *ServedBroker) bool { return b.Config == old.Config }) {
			return errors.New("an embedded broker has changed, which needs a restart")
		}
	}
	if now.Store != was.Store {
		return errors.New("store has changed, which needs a restart")
	}
	if now.ReceiptQueue != was.ReceiptQueue {
		return errors.New("receipt_queue has changed, which needs a restart")
	}
	if was.Console.Access.Guarded() && !now.Console.Access.Guarded() { // as in a file that was cut short
		return errors.New("the console would have no login any more, which needs a restart")
	}
	k.inherited = &StoreService{brokers: maps.Clone(previous.brokers), databases: maps.Clone(previous.databases)}
	return nil
}

// keepRotated keeps the URL by which an open client is known, if that client follows the new login by itself.
func keepRotated(url *string, was string) {
	if *url == rotation.Latest(was) && withoutLogin(*url) == withoutLogin(was) {
		*url = was
	}
}

var loginPattern = regexp.MustCompile(`//[^/]*@|\b(user|password)=[^&]*`)

func withoutLogin(url string) string { return loginPattern.ReplaceAllString(url, "") }

// CloseExcept closes the brokers and the databases that other does not use, and forgets k's own headers.
func (k *StoreService) CloseExcept(other *StoreService) {
	maps.DeleteFunc(k.brokers, func(c Config, _ Broker) bool { return other.brokers[c] != nil })
	maps.DeleteFunc(k.databases, func(c StoreConfig, _ Store) bool { return other.databases[c] != nil })
	k.Close()
	k.ForgetHeaders()
}
