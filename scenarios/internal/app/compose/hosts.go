package compose

import (
	"net"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// This file maps host names to the services of the user's Compose project, and gives each service a name that is unique
// to the test. A stack is one running test copy of that project.

// hosts maps each host name (in lower case) and static IPv4 address on the project's networks to its service.
func (p *Project) hosts() map[string]string {
	hosts := map[string]string{}
	for _, name := range p.model.ServiceNames() {
		s := p.model.Services[name]
		for _, host := range append(hostNames(s), p.containerName(s)) {
			hosts[strings.ToLower(host)] = name
		}
	}
	for _, name := range p.model.ServiceNames() { // a service name takes precedence over an alias
		hosts[strings.ToLower(name)] = name
	}
	return hosts
}

// uniqueHost returns a host name that resolves only to this stack's copy of a service. The plain service name could
// also resolve to the user's container on a shared network, or to a host in DNS while the service is down.
func (s *stack) uniqueHost(service string) string {
	// s.name is the stack's random project name, and public DNS never resolves the reserved domain .invalid.
	return plainName(service) + "." + s.name + ".invalid"
}

// uniqueAddress replaces the service in SERVICE:PORT with its unique host name.
func (s *stack) uniqueAddress(addr string) string {
	service, port, _ := net.SplitHostPort(addr)
	return net.JoinHostPort(s.uniqueHost(service), port)
}

// addUniqueHosts adds each service's unique host name as an alias on all of its networks. model is the stack's
// rewritten copy of the project. The loop uses the user's original, s.model, so that only the user's services get an
// alias.
func (s *stack) addUniqueHosts(model *types.Project) {
	for name := range s.model.Services {
		for _, n := range model.Services[name].Networks {
			n.Aliases = append(n.Aliases, s.uniqueHost(name))
		}
	}
}
