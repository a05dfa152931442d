package compose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/sut/cluster"
)

// This file turns a parsed Compose project ([Source]) into one that a test can run ([Project]).
//
// The project's NATS services are replaced by the cluster under test. A route ([app.Route]) says which node a
// replaced service leads to: with one service "nats" and three nodes, nats:4222 leads to n1, nats:14222 to n2 and
// nats:14223 to n3. Every other service becomes an application ([app.Spec]), and its containers are that
// application's instances. A refusal is a setting that could touch the user's own data; see refuse.go.

const (
	clientPort  = "4222"
	monitorPort = "8222"
	// firstSparePort is the first of the ports for nodes that outnumber the project's NATS services. See findRoutes.
	firstSparePort = 14222
)

// Project is a [Source] that has been checked and is safe to run in a test. It implements app.Project.
type Project struct {
	model    *types.Project // the parsed project
	settings app.Compose    // the 'compose' section of the experiment file
	routes   []app.Route    // which node each port of a replaced NATS service leads to
	specs    []app.Spec     // one for each service that runs as an application

	variables []string // NAME=value for Compose's environment; contains secrets

	// Build sets these fields.
	composeCmd []string // the command that runs the user's Compose
	relayImage string
	agent      string // the path of the fault agent's binary
}

// ForTest checks that the project is safe to run, and returns a copy of c with an application added for each service
// other than the NATS servers. The error lists everything that could touch the user's own data, one problem per line.
// ForTest does not need Docker.
func (s *Source) ForTest(c app.Config, nodes []cluster.NodeID) (*app.Config, *Project, error) {
	p := &Project{model: s.WithServicesDisabled(c.Compose.Without...), settings: *c.Compose}
	errs := []error{p.findRoutes(nodes), p.findVariables()}
	for _, name := range c.Compose.Without {
		if _, ok := p.model.DisabledServices[name]; !ok {
			errs = append(errs, p.unknownServiceError("without", name))
		}
	}
	if err := errors.Join(append(errs, p.refusalErrors()...)...); err != nil {
		return nil, nil, err
	}
	settings := *c.Compose
	settings.Project = p
	settings.Routes = p.routes
	settings.Hosts = p.hosts()
	settings.Callers = p.callers()
	for _, name := range p.model.ServiceNames() {
		service := p.model.Services[name]
		if !p.isNATS(name) && service.GetScale() > 0 {
			p.specs = append(p.specs, p.withUniqueName(p.spec(service)))
		}
		for _, port := range service.Ports {
			if _, err := strconv.Atoi(port.Published); err == nil && port.Protocol != "udp" {
				settings.Published = append(settings.Published,
					app.Port{Service: name, Target: fmt.Sprint(port.Target), Published: port.Published})
			}
		}
	}
	c.Compose = &settings
	c.Specs = slices.Concat(c.Specs, p.specs)
	return &c, p, nil
}

// unknownServiceError returns the error for a name in the setting compose.KEY that is not a service.
func (p *Project) unknownServiceError(key, name string) error {
	return fmt.Errorf("compose.%s: there is no service %s; the project has %s", key, name,
		strings.Join(p.model.ServiceNames(), ", "))
}

var serverImage = regexp.MustCompile(`(^|/)nats(-server)?(:[\w.-]*)?(@.*)?$`)

// findRoutes sets p.routes. It assigns nodes to the NATS services round-robin. If there are more nodes than services,
// the remaining nodes are reachable at spare ports of the first service.
func (p *Project) findRoutes(nodes []cluster.NodeID) error {
	servers := p.settings.NATS
	if len(servers) == 0 {
		servers = slices.DeleteFunc(p.model.ServiceNames(), func(name string) bool {
			return !serverImage.MatchString(p.model.Services[name].Image)
		})
	}
	if len(servers) == 0 {
		return errors.New("no active service has the image nats: name the servers in 'compose.nats'")
	}
	for i, server := range servers {
		// Pad SERVICE[:PORT[:MONITORING-PORT]] to at least three parts.
		parts := append(strings.Split(server, ":"), "", "")
		r := app.Route{Service: parts[0], Port: cmp.Or(parts[1], clientPort), Monitor: cmp.Or(parts[2], monitorPort),
			Node: string(nodes[i%len(nodes)])}
		if _, ok := p.model.Services[r.Service]; !ok {
			return p.unknownServiceError("nats", r.Service)
		}
		if !isPort(r.Port) || !isPort(r.Monitor) || r.Port == r.Monitor || p.isNATS(r.Service) {
			return fmt.Errorf("compose.nats: %q: name each server once, as SERVICE[:PORT[:MONITORING-PORT]]", server)
		}
		p.routes = append(p.routes, r)
	}
	for i, node := range nodes[min(len(servers), len(nodes)):] {
		p.routes = append(p.routes,
			app.Route{Service: p.routes[0].Service, Port: strconv.Itoa(firstSparePort + i), Node: string(node)})
	}
	return nil
}

func isPort(text string) bool {
	n, err := strconv.ParseUint(text, 10, 16)
	return err == nil && n > 0
}

func (p *Project) isNATS(service string) bool {
	return slices.ContainsFunc(p.routes, func(r app.Route) bool { return r.Service == service })
}

var notInName = regexp.MustCompile(`[^a-z0-9]+`)

// plainName reduces a service name to lower-case letters, digits and hyphens.
func plainName(service string) string {
	return strings.Trim(notInName.ReplaceAllString(strings.ToLower(service), "-"), "-")
}

// withUniqueName appends "-service" to the name of spec until it is unambiguous as a fault target: it must differ from
// "all", the nodes, and the other applications and their instances.
func (p *Project) withUniqueName(spec app.Spec) app.Spec {
	taken := []string{string(faults.RoleAll)}
	for _, r := range p.routes {
		taken = append(taken, r.Node)
	}
	for _, other := range p.specs {
		taken = append(append(taken, other.Name), other.Names()...)
	}
	isTaken := func(name string) bool { return slices.Contains(taken, name) }
	for isTaken(spec.Name) || slices.ContainsFunc(spec.Names(), isTaken) {
		spec.Name += "-service"
	}
	return spec
}

// spec translates a service into an application spec, with its scale and restart policy. The application is optional
// if the files do not show that it connects to NATS.
func (p *Project) spec(s types.ServiceConfig) app.Spec {
	spec := app.Spec{Name: plainName(s.Name), Service: s.Name}
	spec.Instances = min(s.GetScale(), app.MaxInstances+1) // bounded, but an excessive scale still fails validation
	spec.Restart, spec.MaxRestarts = restartPolicy(s)
	spec.Optional = !slices.ContainsFunc(p.routes, func(r app.Route) bool {
		return uses(s, p.model.Services[r.Service], r.Port)
	})
	return spec
}

// Uses reports whether the Compose files suggest that service connects to server, on any port.
func (s *Source) Uses(service, server string) bool {
	return uses(s.Services[service], s.Services[server], `\d+`)
}

// uses reports whether s appears to connect to server on a port that matches the regular expression port. It does if
// its environment, command or entrypoint has the server's address. If s depends on the server, it is enough that s is
// built from the project's source, or that one of those values is the server's bare host name.
func uses(s, server types.ServiceConfig, port string) bool {
	_, dependsOnServer := s.DependsOn[server.Name]
	if dependsOnServer && s.Build != nil {
		return true
	}
	texts := slices.Concat(slices.Collect(maps.Values(s.Environment.ToMapping())), s.Command, s.Entrypoint)
	return slices.ContainsFunc(hostNames(server), func(host string) bool {
		if dependsOnServer && slices.Contains(texts, host) {
			return true
		}
		// Match HOST:PORT, or nats://HOST without a port.
		address := regexp.MustCompile(fmt.Sprintf(`(^|[^\w.-])%[1]s:%[2]s\b|nats://%[1]s($|[\s,])`,
			regexp.QuoteMeta(host), port))
		return slices.ContainsFunc(texts, address.MatchString)
	})
}

// hostNames returns the names, aliases and static IPv4 addresses of a service.
func hostNames(s types.ServiceConfig) []string {
	names := []string{s.Name, s.ContainerName, s.Hostname}
	for _, n := range s.Networks {
		if n != nil {
			names = append(append(names, n.Aliases...), n.Ipv4Address)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}
