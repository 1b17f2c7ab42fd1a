package amqpurl

// People give Holdfast the URL that their service already uses, with the parameters of whichever AMQP client that has.
// This file applies those that Holdfast supports, warns of harmless ones, and refuses the rest.

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/internal/connection/tlsfiles"
)

// spelling, applied to a name in lower case, makes frameMax, frame-max and frame_max the same name. The lists and cases
// of this file have the names in that form.
var spelling = strings.NewReplacer("_", "", "-", "")

// aliases maps other clients' names for RabbitMQ's parameters to those that [URL.set] knows. It also restores the
// underscores of server_name_indication, which package tlsfiles expects.
var aliases = map[string]string{
	"cafile": tlsfiles.CA, "cacert": tlsfiles.CA, "cert": tlsfiles.Cert, "key": tlsfiles.Key, "servernameindication": tlsfiles.ServerName,
	"heartbeatinterval": "heartbeat", "requestedheartbeat": "heartbeat", "auth": "authmechanism", "loginmethod": "authmechanism",
}

// harmless lists parameters that only tune another client, and are ignored. None says where to connect or as whom.
// frame_max is ignored on purpose: with a smaller frame, Holdfast could not republish a message whose headers exceed
// it.
var harmless = strings.Fields(`framemax failifnopeercert depth locale name connectionname clientproperties
	blockedconnectiontimeout connectionattempts retrydelay sockettimeout stacktimeout tcpoptions backpressuredetection
	timeout connecttimeout readtimeout writetimeout readwritetimeout rpctimeout confirmtimeout channelrpctimeout
	reconnectinterval failfast interleave happyeyeballsdelay keepalive nodelay lazy persistent persisted
	prefetch prefetchcount qosprefetchcount publisherconfirms autosetup exchange queues delay`)

// errUnknown, like every error of [URL.set], continues a sentence that begins with the parameter's name.
var errUnknown = errors.New("is not supported: remove it. Holdfast reads heartbeat, connection_timeout, channel_max, auth_mechanism, " +
	"cacertfile, certfile, keyfile, verify, server_name_indication and keep_routing_key")

// readParameters applies the parameters of the URL to a. It refuses an unknown one, since that may be a misspelled
// certificate or a request for encryption, and ignoring it would make the connection less safe than intended.
func (a *URL) readParameters(query url.Values) error {
	var ignored []string
	for _, written := range slices.Sorted(maps.Keys(query)) {
		name, _, _ := strings.Cut(spelling.Replace(strings.ToLower(written)), "[") // name[option] counts as name
		name = cmp.Or(aliases[name], name)
		isUnusedTLS := !a.Secure && slices.Contains(tlsfiles.Parameters, name) // such as a certificate with amqp://
		if slices.Contains(harmless, name) || isUnusedTLS {
			ignored = append(ignored, strconv.Quote(written))
		} else if err := a.set(name, query[written]); err != nil {
			return fmt.Errorf("the parameter %.40q %w", written, err)
		}
	}
	if ignored != nil {
		a.Warnings = append(a.Warnings, "these parameters have no effect: "+strings.Join(ignored, ", "))
	}
	return nil
}

// set applies one parameter. It has several values if it is repeated, in one URL or across a list. The first counts,
// except for auth_mechanism, which lists alternatives.
func (a *URL) set(name string, values []string) error {
	switch name {
	case "heartbeat", "connectiontimeout", "channelmax":
		return a.setNumber(name, values[0])
	case "authmechanism":
		return a.setMechanisms(values)
	case "keeproutingkey":
		return a.setKeepRoutingKey(values[0])
	case tlsfiles.Verify:
		return a.setVerify(values[0])
	case tlsfiles.CA, tlsfiles.Cert, tlsfiles.Key, tlsfiles.ServerName:
		if len(values) > 1 && len(a.Hosts) > 1 { // Parse has merged equal values, and all hosts share one a.TLS
			return errors.New("must be the same for all hosts")
		}
		a.TLS.Set(name, values[0])
		return nil
	case "ssl", "tls": // other clients turn TLS on with these; here they may only repeat what the scheme says
		if on, err := strconv.ParseBool(values[0]); err != nil || on != a.Secure {
			return errors.New("does not fit the scheme: remove it, and use amqps:// for TLS")
		}
		return nil
	}
	return errUnknown
}

// setNumber applies channelmax, heartbeat (in seconds) or connectiontimeout (in milliseconds).
func (a *URL) setNumber(name, value string) error {
	n, err := strconv.ParseUint(value, 10, 32)
	switch {
	case err != nil:
		return errors.New("must be a whole number from 0 to 4294967295")
	case name == "channelmax":
		a.ChannelMax = uint16(min(n, math.MaxUint16))
	case name == "heartbeat" && n == 0:
		a.Warnings = append(a.Warnings, "heartbeat=0 has no effect: Holdfast needs heartbeats to notice a dead connection")
	case name == "heartbeat":
		a.Heartbeat = time.Duration(n) * time.Second
	// The name is connectiontimeout in the remaining cases.
	case n > 0 && n < 100: // probably meant as seconds; as milliseconds, it would leave too little time to connect
		a.Warnings = append(a.Warnings, "connection_timeout has no effect below 100: its unit is milliseconds")
	default:
		a.DialTimeout = time.Duration(n) * time.Millisecond
	}
	return nil
}

func (a *URL) setMechanisms(values []string) error {
	for _, value := range values {
		value = strings.ToUpper(value)
		if !slices.Contains([]string{"PLAIN", "AMQPLAIN", "EXTERNAL", "ANONYMOUS"}, value) {
			return errors.New("must be plain, amqplain, external or anonymous")
		}
		a.Mechanisms = append(a.Mechanisms, value)
	}
	onlyByCertificate := len(a.Mechanisms) == 1 && a.External() // EXTERNAL, and no other to fall back on
	if onlyByCertificate && !a.Secure {
		return errors.New("asks for a login by certificate, which needs amqps:// with certfile and keyfile")
	}
	return nil
}

func (a *URL) setKeepRoutingKey(value string) error {
	keep, err := strconv.ParseBool(value)
	if err != nil {
		return errors.New("must be true or false")
	}
	a.KeepRoutingKey = &keep
	return nil
}

func (a *URL) setVerify(value string) error {
	switch strings.ToLower(value) {
	case "verify_peer", "true", "1": // the default
	case tlsfiles.VerifyNone, "false", "0":
		a.TLS.Set(tlsfiles.Verify, tlsfiles.VerifyNone)
		a.Warnings = append(a.Warnings, "verify is off, so anybody on the network can pose as the broker: use cacertfile instead")
	default:
		return errors.New("must be verify_peer or verify_none")
	}
	return nil
}
