package discover

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

var (
	// address matches words that may be one. Its groups are scheme, login, host and port.
	address     = regexp.MustCompile(`([\w+]+://)?([^\s/,=]+@)?([\w.-]+)(:\d+)?`)
	addressName = regexp.MustCompile(`(?i)host|server|ur[li]|addr|endpoint|broker`)
	hostName    = regexp.MustCompile(`(?i)host(name)?$`)
	clientPort  = regexp.MustCompile(`^:\d?42\d\d$`)
)

// redirection replaces the addresses of NATS in a service by those of the test. An application that
// knows one server still knows one.
type redirection struct {
	servers []*server
	unknown []string // addresses of NATS that are none of the servers; they are given nodes in turn
	done    bool     // some address was replaced
}

func (r *redirection) env(env map[string]string) map[string]string {
	out := maps.Clone(env)
	for _, name := range slices.Sorted(maps.Keys(env)) {
		s, port := r.serverAt(env[name]), hostName.ReplaceAllString(name, "PORT")
		switch {
		case out[name] != env[name]: // the port of a host
		case s != nil && port != name && env[port] != "":
			out[name], out[port], r.done = variable("HOST", s), variable("PORT", s), true
		case s != nil && port == name && addressName.MatchString(name) && !strings.HasSuffix(name, "NAME"):
			out[name], r.done = hostPort(s), true
		default:
			out[name] = r.text(env[name])
		}
	}
	return out
}

func (r *redirection) words(words []string) (out []string) {
	for _, word := range words {
		out = append(out, r.text(word))
	}
	return out
}

func (r *redirection) text(text string) string {
	text = address.ReplaceAllStringFunc(text, func(word string) string {
		m := address.FindStringSubmatch(word)
		scheme, login, host, port := m[1], m[2], m[3], m[4]
		s := r.serverAt(host)
		isNATS := scheme == "nats://" || scheme == "tls://" && s != nil ||
			(scheme == "" || scheme == "tls://") && (port == ":4222" || s != nil && clientPort.MatchString(port))
		if !isNATS {
			return word
		}
		if r.done = true; s == nil {
			if !slices.Contains(r.unknown, host+port) {
				r.unknown = append(r.unknown, host+port)
			}
			s = r.servers[slices.Index(r.unknown, host+port)%len(r.servers)]
		}
		return scheme + login + hostPort(s)
	})
	var all []string
	for _, s := range r.servers {
		all = append(all, "nats://"+hostPort(s))
	}
	return strings.ReplaceAll(text, strings.Join(all, ","), "${NATS_URL}")
}

func (r *redirection) serverAt(host string) *server {
	at := slices.IndexFunc(r.servers, func(s *server) bool { return slices.Contains(s.hosts, host) })
	if at >= 0 && host != "" {
		return r.servers[at]
	}
	return nil
}

func variable(part string, s *server) string {
	return "${NATS_" + part + "_" + variableName(s.node) + "}"
}
func hostPort(s *server) string { return variable("HOST", s) + ":" + variable("PORT", s) }

// dials reports whether a service has the address of another one.
func (s service) dials(other service) bool {
	texts := slices.Clone(s.command)
	for name, value := range s.env {
		if value != "" && addressName.MatchString(name) && slices.Contains(other.hosts, value) {
			return true
		}
		texts = append(texts, value)
	}
	return slices.ContainsFunc(address.FindAllStringSubmatch(strings.Join(texts, " "), -1), func(m []string) bool {
		return m[0] != m[3] && slices.Contains(other.hosts, m[3])
	})
}
