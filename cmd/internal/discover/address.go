package discover

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/unibus/unibus/sut/spelling"
)

// This file detects whether one Compose service is configured with the address of another. An address may be a
// single value (nats://nats:4222) or be split in two (NATS_HOST=nats and NATS_PORT=4222).

// protocol is a protocol that nats-server listens for.
type protocol string

const (
	overNATS      protocol = "NATS"
	overMQTT      protocol = "MQTT"
	overWebSocket protocol = "WebSocket"
	overHTTP      protocol = "HTTP"
)

// protocols maps URL schemes and default ports to their protocol.
var protocols = map[string]protocol{"nats": overNATS, "4222": overNATS, "ws": overWebSocket, "wss": overWebSocket,
	"mqtt": overMQTT, "mqtts": overMQTT, "1883": overMQTT, "8883": overMQTT,
	"http": overHTTP, "https": overHTTP, "8222": overHTTP}

// settings returns the values of the service's environment variables and arguments. For --flag=value, it
// returns only the value.
func (s service) settings() []string {
	values := slices.Collect(maps.Values(s.env))
	for _, arg := range s.command[min(1, len(s.command)):] {
		values = append(values, arg[strings.Index(arg, "=")+1:])
	}
	return values
}

// addressTexts returns the texts that may contain an address: the command, the environment values, and the
// contents of individually mounted files.
func (s service) addressTexts() []string {
	texts := slices.AppendSeq(slices.Clone(s.command), maps.Values(s.env))
	for _, m := range s.mounts {
		if isFile(m.source) {
			text, _ := spelling.ReadFile(m.source, maxFileBytes) // an unreadable or oversized file counts as empty
			m.content = string(text)
		}
		texts = append(texts, m.content)
	}
	return texts
}

// addressesIn searches texts for addresses of s, written as SCHEME://HOST or HOST:PORT, and returns the
// protocol of each. An unknown scheme and port count as NATS. If s is not a server, only the presence of a
// result is meaningful.
func (s service) addressesIn(texts ...string) (found []protocol) {
	for _, host := range s.hosts {
		if host == "" || !slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, host) }) {
			continue
		}
		address := regexp.MustCompile(`(?:(\w+)://(?:[^\s/@]*@)?|^|[^\w./-])` + regexp.QuoteMeta(host) +
			`(?::(\d+))?(?:$|[^\w.:@-])`)
		for _, text := range texts {
			if !strings.Contains(text, host) {
				continue
			}
			// A match consumes the delimiter on both sides. Doubling the spaces lets two adjacent addresses
			// both match.
			for _, m := range address.FindAllStringSubmatch(strings.ReplaceAll(text, " ", "  "), -1) {
				if scheme, port := m[1], m[2]; scheme == "http" && protocols[port] == overNATS {
					found = append(found, overNATS) // clients ignore that scheme
				} else if scheme+port != "" {
					found = append(found, cmp.Or(protocols[scheme], protocols[port], overNATS))
				}
			}
		}
	}
	return found
}

// hasHost reports whether the whole value of one of the service's variables or arguments is a host name of
// other.
func (s service) hasHost(other service) bool {
	return slices.ContainsFunc(s.settings(), func(v string) bool { return v != "" && slices.Contains(other.hosts, v) })
}

// protocolsOf returns the protocols for which s has a server's address. If s has a bare host name, a separate
// numeric setting counts as the port if it is a default port or also appears in the server's settings.
func (p *project) protocolsOf(s service) (found []protocol) {
	for _, server := range p.servers {
		found = append(found, server.addressesIn(s.addressTexts()...)...)
		if !s.hasHost(server) {
			continue
		}
		for _, value := range s.settings() {
			_, err := strconv.ParseUint(value, 10, 16)
			if err == nil && (protocols[value] != "" || slices.Contains(server.settings(), value)) {
				found = append(found, cmp.Or(protocols[value], overNATS))
			}
		}
	}
	return found
}

// needs reports whether s lists other in depends_on, or has its address in its settings or its source code.
func (s service) needs(other service) bool {
	if _, dependsOn := s.spec.DependsOn[other.name]; dependsOn || s.hasHost(other) ||
		other.addressesIn(s.addressTexts()...) != nil {
		return true
	}
	if s.spec.Build != nil {
		for _, text := range sourceFiles(s.spec.Build.Context) {
			if other.addressesIn(string(text)) != nil {
				return true
			}
		}
	}
	return false
}

// noteProtocols reports the services that connect over MQTT or WebSocket, which a run does not forward.
func (d *Draft) noteProtocols(p *project) {
	for _, s := range p.others {
		for _, used := range []protocol{overMQTT, overWebSocket} {
			if slices.Contains(s.protocols, used) {
				d.note(LeftOut, "a connection: %s uses %s, which the test does not carry", s.name, used)
			}
		}
	}
}
