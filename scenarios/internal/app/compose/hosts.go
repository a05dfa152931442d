package compose

import (
	"net"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// hosts maps the names and fixed addresses in the copy's networks to their services.
func (p *Project) hosts() map[string]string {
	hosts := map[string]string{}
	for _, name := range p.model.ServiceNames() {
		s := p.model.Services[name]
		for _, host := range append(hostNames(s), p.containerName(s)) {
			hosts[strings.ToLower(host)] = name
		}
	}
	for _, name := range p.model.ServiceNames() { // it counts for more than an alias
		hosts[strings.ToLower(name)] = name
	}
	return hosts
}

// ownName is a name that only this copy of a service has. Its usual name may lead elsewhere: to the user's container
// on a shared network, or to a host in the DNS while the service is down.
func (s *stack) ownName(service string) string { return plainName(service) + "." + s.name + ".invalid" }

// ownAddress translates SERVICE:PORT.
func (s *stack) ownAddress(addr string) string {
	service, port, _ := net.SplitHostPort(addr)
	return net.JoinHostPort(s.ownName(service), port)
}

func (s *stack) addOwnNames(model *types.Project) {
	for name := range s.model.Services {
		for _, n := range model.Services[name].Networks {
			n.Aliases = append(n.Aliases, s.ownName(name))
		}
	}
}
