package compose

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"github.com/unibus/unibus/docker"
)

// This file rewrites the user's project so that a test copy can run next to the user's real stack without touching it.
//
// Everything that the two would share is removed: fixed names of containers, networks and volumes, published ports,
// image tags and writable bind mounts. NATS services are replaced by relays (see relay.go), and by default the
// networks have no route to the outside. What cannot be isolated in this way is refused instead; see refuse.go.
//
// p.model is the user's project as compose-go parsed it, and p.settings is the 'compose' section of the experiment
// file. A relay is a small container that passes TCP connections to and from the harness. p.routes says which of its
// ports leads to which cluster node.

// gatewayName is the name of an added relay service that joins every network. The harness connects to the other
// services through it.
const gatewayName = "chaos-gateway"

// isolate returns the project as a test runs it, and the bind mounts that must be copied before it starts. labels are
// added to every container, network and volume that the project creates.
func (p *Project) isolate(labels map[string]string) (*types.Project, []bindCopy) {
	m := p.model.WithServicesDisabled() // a deep copy
	images := p.builtImages()
	for name, s := range m.Services {
		if p.isNATS(name) {
			s = p.relayFor(s)
		}
		p.isolateService(&s, images)
		m.Services[name] = s
	}
	m = m.WithoutUnnecessaryResources()
	m.Name, m.Extensions, m.Jobs = "", nil, nil // each copy gets its name on the command line
	gatewayService := p.relay()
	gatewayService.Networks = map[string]*types.ServiceNetworkConfig{}
	for name, n := range m.Networks {
		gatewayService.Networks[name] = nil
		if !n.External {
			m.Networks[name] = p.isolateNetwork(name, n, labels)
		}
	}
	copies := replaceBinds(m, &gatewayService)
	m.Services[gatewayName] = gatewayService
	for name, v := range m.Volumes {
		if !v.External {
			v.Name, v.Labels = "", labels // without a fixed name, Compose derives one from the copy's name
			m.Volumes[name] = v
		}
	}
	for name, s := range m.Services {
		for key, value := range labels {
			s.Labels = s.Labels.Add(key, value)
		}
		m.Services[name] = s
	}
	return m, copies
}

// relay returns a service that runs a relay, listening on the given ports.
func (p *Project) relay(ports ...string) (s types.ServiceConfig) {
	s.Image = p.relayImage
	s.Command = append([]string{"/pause", "relay"}, ports...) // the helper binary built from docker/pause
	s.StdinOpen = true                                        // the harness talks to the relay over stdin and stdout
	s.Logging = &types.LoggingConfig{Driver: "none"}          // a relay's stdout carries the user's traffic
	return s
}

// relayFor returns the relay that replaces a NATS service. It has the service's names, addresses and ports.
func (p *Project) relayFor(server types.ServiceConfig) types.ServiceConfig {
	var ports []string
	for _, r := range p.routes {
		if r.Service == server.Name {
			ports = append(ports, r.Port, r.Monitor)
		}
	}
	s := p.relay(slices.DeleteFunc(ports, func(port string) bool { return port == "" })...)
	s.Name, s.ContainerName = server.Name, server.ContainerName
	s.Hostname, s.DomainName = server.Hostname, server.DomainName
	s.Networks, s.NetworkMode = server.Networks, server.NetworkMode
	return s
}

// isolateService removes from s what it would share with the user's stack. images is the result of builtImages.
func (p *Project) isolateService(s *types.ServiceConfig, images map[string]string) {
	for name, n := range s.Networks {
		n = cmp.Or(n, &types.ServiceNetworkConfig{})
		// The container gets another name, so keep the original name reachable as an alias.
		alias := p.containerName(*s)
		if !slices.Contains(n.Aliases, alias) {
			n.Aliases = append(n.Aliases, alias)
		}
		s.Networks[name] = n
	}
	// The container name and the published ports would collide with the user's running stack.
	s.ContainerName, s.Ports = "", nil
	s.Profiles, s.Develop, s.Attach = nil, nil, nil
	s.EnvFiles, s.LabelFiles = nil, nil // Read has merged their content into the service
	if p.isNATS(s.Name) {
		return
	}
	// A reverse proxy in the user's running stack that discovers containers by label would send requests to the copy.
	if len(p.settings.Allow) == 0 {
		s.Labels = nil
	}
	// The harness restarts the service itself, and reads its log through the Docker API.
	s.Restart = ""
	s.Logging = &types.LoggingConfig{Driver: "json-file"}
	if s.Deploy != nil {
		s.Deploy.RestartPolicy = nil
	}
	for name, d := range s.DependsOn {
		// Drop dependencies on NATS, and optional dependencies on services that the test does not start.
		if _, active := p.model.Services[name]; p.isNATS(name) || !active && !d.Required {
			delete(s.DependsOn, name) // the cluster is ready before any service starts
		}
	}
	s.Image = cmp.Or(images[s.Image], s.Image)
	if s.Build != nil {
		s.Image = imageName(*s)
		s.PullPolicy = ""
		s.Build.Tags, s.Build.CacheTo = nil, nil
		s.Build.Labels = s.Build.Labels.Add(docker.LabelProject, "1")
	}
}

// containerName returns the name that a service's first container has in the user's own stack.
func (p *Project) containerName(s types.ServiceConfig) string {
	return cmp.Or(s.ContainerName, fmt.Sprintf("%s-%s-1", p.model.Name, s.Name))
}

// imageName returns the tag under which the test builds a service's image, so that the user's tag is not overwritten.
// It includes a hash of the build configuration.
func imageName(s types.ServiceConfig) string {
	build, _ := json.Marshal(s.Build) // cannot fail: the configuration has only plain values
	return fmt.Sprintf("unibus-chaos/app-%s:%.6x", plainName(s.Name), sha256.Sum256(build))
}

// builtImages maps the user's tag of each built image to the test's tag. One service may run an image that another
// service builds.
func (p *Project) builtImages() map[string]string {
	images := map[string]string{}
	for _, name := range p.model.ServiceNames() {
		if s := p.model.Services[name]; s.Build != nil && !p.isNATS(name) {
			images[cmp.Or(s.Image, p.model.Name+"-"+name)] = imageName(s)
		}
	}
	return images
}

// isolateNetwork returns the test's version of a network. A bridge network cannot reach the outside unless
// compose.outside is set.
func (p *Project) isolateNetwork(name string, n types.NetworkConfig, labels map[string]string) types.NetworkConfig {
	n.Name, n.Labels = "", labels
	if networkRisk(n) != "" { // such a network gets this far only if compose.allow names it
		return n
	}
	hasStaticIPs := slices.ContainsFunc(p.model.ServiceNames(), func(service string) bool {
		endpoint := p.model.Services[service].Networks[name]
		return endpoint != nil && endpoint.Ipv4Address+endpoint.Ipv6Address != ""
	})
	if !hasStaticIPs { // let Docker choose a subnet, because the user's running stack has the configured one
		n.Ipam, n.EnableIPv6 = types.IPAMConfig{}, nil
	}
	n.DriverOpts = nil
	if !p.settings.Outside { // without an address on the bridge, the host cannot be reached either
		n.Internal = true
		n.DriverOpts = types.Options{"com.docker.network.bridge.inhibit_ipv4": "true"}
	}
	return n
}

// render encodes m as a Compose file. It omits keys that docker-compose 1.29 does not accept.
func render(m *types.Project) ([]byte, error) {
	var doc yaml.Node
	if err := doc.Encode(m); err != nil {
		return nil, fmt.Errorf("write the test's Compose file: %w", err)
	}
	removeKey(&doc, "services", "*", "depends_on", "*", "required")
	removeKey(&doc, "services", "*", "depends_on", "*", "restart")
	removeKey(&doc, "services", "*", "healthcheck", "start_interval")
	removeKey(&doc, "services", "*", "volumes", "*", "bind", "create_host_path")
	text, err := yaml.Marshal(&doc)
	return bytes.ReplaceAll(text, []byte("$"), []byte("$$")), err // m is interpolated already
}

// removeKey deletes the mapping key at the end of path. In path, "*" matches any key or sequence item.
func removeKey(n *yaml.Node, path ...string) {
	for i, child := range n.Content {
		// The content of a mapping alternates between keys and values.
		isMapping := n.Kind == yaml.MappingNode
		isKey := isMapping && i%2 == 0
		switch {
		case isKey:
		case isMapping && path[0] != "*" && n.Content[i-1].Value != path[0]: // the value of another key
		case len(path) > 1:
			removeKey(child, path[1:]...)
		case isMapping:
			n.Content = slices.Delete(n.Content, i-1, i+1)
			return
		}
	}
}
