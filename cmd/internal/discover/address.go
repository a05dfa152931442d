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

// This file finds the addresses that one service has of another.

// protocol is what an address of nats-server is for.
type protocol string

const (
	overNATS      protocol = "NATS"
	overMQTT      protocol = "MQTT"
	overWebSocket protocol = "WebSocket"
	overHTTP      protocol = "HTTP"
)

// protocols are by scheme, and by usual port.
var protocols = map[string]protocol{"nats": overNATS, "4222": overNATS, "ws": overWebSocket, "wss": overWebSocket,
	"mqtt": overMQTT, "mqtts": overMQTT, "1883": overMQTT, "8883": overMQTT,
	"http": overHTTP, "https": overHTTP, "8222": overHTTP}

// settings returns the values of the variables and arguments.
func (s service) settings() []string {
	values := slices.Collect(maps.Values(s.env))
	for _, arg := range s.command[min(1, len(s.command)):] {
		values = append(values, arg[strings.Index(arg, "=")+1:])
	}
	return values
}

// texts returns all that may have an address: the variables, the command, and the files that are mounted singly.
func (s service) texts() []string {
	texts := slices.AppendSeq(slices.Clone(s.command), maps.Values(s.env))
	for _, m := range s.mounts {
		if isFile(m.source) {
			text, _ := spelling.ReadFile(m.source, maxFileBytes) // nil for a program or an image
			m.content = string(text)
		}
		texts = append(texts, m.content)
	}
	return texts
}

// addressesIn returns the protocol of each SCHEME://HOST and HOST:PORT that leads to the service, as if it were a
// server.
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
			for _, m := range address.FindAllStringSubmatch(strings.ReplaceAll(text, " ", "  "), -1) { // one for each side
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

// hasHost reports whether a variable or an argument is a host name of another service.
func (s service) hasHost(other service) bool {
	return slices.ContainsFunc(s.settings(), func(v string) bool { return v != "" && slices.Contains(other.hosts, v) })
}

// protocolsOf lists those for which a service has the address of a server, in one value or in two.
func (p *project) protocolsOf(s service) (found []protocol) {
	for _, server := range p.servers {
		found = append(found, server.addressesIn(s.texts()...)...)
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

// needs reports whether a service depends on another, or has its address, also in its code.
func (s service) needs(other service) bool {
	if _, waits := s.spec.DependsOn[other.name]; waits || s.hasHost(other) || other.addressesIn(s.texts()...) != nil {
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

// noteProtocols names the services that would dial a port which leads nowhere.
func (d *Draft) noteProtocols(p *project) {
	for _, s := range p.others {
		for _, used := range []protocol{overMQTT, overWebSocket} {
			if slices.Contains(s.protocols, used) {
				d.note(LeftOut, "a connection: %s uses %s, which the test does not carry", s.name, used)
			}
		}
	}
}
