package discover

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file detects whether one Compose service is configured with the address of another. An address may be a
// single value (nats://nats:4222) or be split in two (NATS_HOST=nats and NATS_PORT=4222).
//
// 'chaos init' uses this to find the NATS clients in a project, which is a loaded set of Compose files.
// p.servers are the services that run nats-server, and p.otherServices the rest. A service's hosts are the names under
// which others reach it.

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

// envAndArgValues returns the values of the service's environment variables and arguments. For --flag=value, it
// returns only the value.
func (s service) envAndArgValues() []string {
	values := slices.Collect(maps.Values(s.env))
	for _, arg := range s.command[min(1, len(s.command)):] { // without the program's name
		values = append(values, arg[strings.Index(arg, "=")+1:])
	}
	return append(values, s.dockerfileValues()...)
}

// dockerfileValues returns the settings in the service's Dockerfile, without the variables that Compose overrides. For
// NAME=value, it returns only the value.
func (s service) dockerfileValues() (values []string) {
	for _, word := range s.fromImage.hints.settings {
		name, _, _ := strings.Cut(word, "=")
		if _, overridden := s.env[name]; !overridden {
			values = append(values, word[strings.Index(word, "=")+1:])
		}
	}
	return values
}

// addressTexts returns the texts that may contain an address: the command, the environment values, and the
// contents of individually mounted or copied files.
func (s service) addressTexts() []string {
	texts := slices.AppendSeq(slices.Concat(s.command, s.dockerfileValues()), maps.Values(s.env))
	files := slices.Clone(s.mounts)
	for _, path := range s.fromImage.hints.copiedPaths {
		files = append(files, mount{source: path})
	}
	for _, m := range files {
		if m.source == "" || isFile(m.source) {
			texts = append(texts, m.text())
		}
	}
	return texts
}

// protocolsIn searches texts for addresses of s, written as SCHEME://HOST or HOST:PORT, and returns the
// protocol of each. An unknown scheme and port count as NATS. If s is not a server, only the presence of a
// result is meaningful.
func (s service) protocolsIn(texts ...string) (found []protocol) {
	for _, host := range s.hosts {
		if host == "" || !slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, host) }) {
			continue
		}
		// The host follows either "SCHEME://" with an optional login, or a delimiter. Group 1 is the scheme and group 2
		// the port. The delimiters keep "nats" from matching inside "my-nats" or "nats.example".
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
	return slices.ContainsFunc(s.envAndArgValues(), func(v string) bool {
		return v != "" && slices.Contains(other.hosts, v)
	})
}

// protocolsOf returns the protocols for which s has a server's address. If s has a bare host name, a separate
// numeric setting counts as the port if it is a default port or also appears in the server's settings.
func (p *project) protocolsOf(s service) (found []protocol) {
	for _, server := range p.servers {
		found = append(found, server.protocolsIn(s.addressTexts()...)...)
		if !s.hasHost(server) {
			continue
		}
		for _, value := range s.envAndArgValues() {
			_, err := strconv.ParseUint(value, 10, 16)
			if err == nil && (protocols[value] != "" || slices.Contains(server.envAndArgValues(), value)) {
				found = append(found, cmp.Or(protocols[value], overNATS))
			}
		}
	}
	return found
}

// dependsOn reports whether s lists other in depends_on, or has its address in its settings or its source code.
func (s service) dependsOn(other service) bool {
	if _, dependsOn := s.spec.DependsOn[other.name]; dependsOn || s.hasHost(other) ||
		other.protocolsIn(s.addressTexts()...) != nil {
		return true
	}
	if s.spec.Build != nil {
		for _, text := range sourceFiles(s.spec.Build.Context) {
			if other.protocolsIn(string(text)) != nil {
				return true
			}
		}
	}
	return false
}

// noteProtocols reports the services that connect over MQTT or WebSocket, which a run does not forward.
func (d *Draft) noteProtocols(p *project) {
	for _, s := range p.otherServices {
		for _, used := range []protocol{overMQTT, overWebSocket} {
			if slices.Contains(s.protocols, used) {
				d.note(LeftOut, "a connection: %s uses %s, which the test does not support", s.name, used)
			}
		}
	}
}
