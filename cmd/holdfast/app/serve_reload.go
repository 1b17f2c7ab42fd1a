package app

import (
	"errors"
	"maps"
	"regexp"
	"slices"

	"github.com/holdfast-mq/holdfast/internal/connection/rotation"
	"github.com/holdfast-mq/holdfast/internal/message/dlqformat"
)

// Succeed prepares svc, which has opened nothing yet, to replace previous when serve reloads its configuration. svc
// inherits the known virtual hosts, and will reuse the open brokers and databases that both need. Succeed fails if the
// change needs a restart. Afterwards, close whichever of the two is dropped with [StoreService.CloseExcept].
func (svc *StoreService) Succeed(previous *StoreService) error {
	oldConfig := previous.Config
	newConfig := svc.Config
	newConfig.inheritVirtualHosts(oldConfig)
	keepRotated(&newConfig.Store.URL, oldConfig.Store.URL)
	for _, b := range newConfig.Brokers {
		for _, old := range oldConfig.Brokers {
			if old.Name == b.Name {
				keepRotated(&b.Config.URL, old.Config.URL)
			}
		}
	}
	for _, old := range oldConfig.Brokers {
		// With other settings, the folder would be opened a second time. That client would connect to the server of the
		// first, which is about to be closed.
		isUnchanged := slices.ContainsFunc(newConfig.Brokers, func(b *ServedBroker) bool { return b.Config == old.Config })
		if schemeOf(old.Config.URL) == "embedded" && !isUnchanged {
			return errors.New("an embedded broker has changed, which needs a restart")
		}
	}
	if newConfig.Store != oldConfig.Store {
		return errors.New("store has changed, which needs a restart")
	}
	if newConfig.ReceiptQueue != oldConfig.ReceiptQueue {
		return errors.New("receipt_queue has changed, which needs a restart")
	}
	// Guarded says that the console requires a login.
	if oldConfig.Console.Access.Guarded() && !newConfig.Console.Access.Guarded() { // the file may have been cut short by accident
		return errors.New("the console would have no login any more, which needs a restart")
	}
	svc.predecessor = &StoreService{brokers: maps.Clone(previous.brokers), databases: maps.Clone(previous.databases)}
	return nil
}

// Unopened returns a new service with svc's configuration, which can replace it by [StoreService.Succeed]. It does not
// read the file again, which may be a pipe or have a mistake by now.
func (svc *StoreService) Unopened() *StoreService {
	c := *svc.Config
	c.Brokers = nil
	for _, b := range svc.Config.entries() {
		c.Brokers = append(c.Brokers, b.unopened())
	}
	// dlqformat.Use registers the custom failure headers, and returns the function that undoes that.
	return &StoreService{Config: &c, Open: svc.Open, OpenStore: svc.OpenStore, Files: svc.Files, ForgetHeaders: dlqformat.Use(c.Headers)}
}

// keepRotated sets *url back to was if only the login has rotated, and the open client already follows that rotation.
// Clients are found by their URL, so the new one would otherwise count as another broker or database.
func keepRotated(url *string, was string) {
	if *url == rotation.Latest(was) && withoutLogin(*url) == withoutLogin(was) {
		*url = was
	}
}

var loginPattern = regexp.MustCompile(`//[^/]*@|\b(user|password)=[^&]*`)

func withoutLogin(url string) string { return loginPattern.ReplaceAllString(url, "") }

// CloseExcept closes the brokers and the databases that other does not use. It also unregisters the custom failure
// headers of svc's configuration.
func (svc *StoreService) CloseExcept(other *StoreService) {
	maps.DeleteFunc(svc.brokers, func(c Config, _ Broker) bool { return other.brokers[c] != nil })
	maps.DeleteFunc(svc.databases, func(c StoreConfig, _ Store) bool { return other.databases[c] != nil })
	svc.Close()
	svc.ForgetHeaders()
}
