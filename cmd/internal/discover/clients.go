package discover

import (
	"path/filepath"
	"regexp"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
)

// This file decides which services talk to NATS. They are the application.

// role is what the files show about a service and NATS.
type role int

const (
	noClient role = iota // whatever addresses it has
	noSign
	likelyClient
	sureClient
)

// These match a service's image, or the one that its Dockerfile begins with.
var (
	// monitorImage matches what only watches, and toolImage what may also set NATS up.
	monitorImage = regexp.MustCompile(`nats-?(surveyor|top|ui|webui|dashboard|board|exporter)|/nui\b|` +
		`(^|/)(prom|prometheus|grafana)/|/(cadvisor|node-exporter)\b`)
	toolImage      = regexp.MustCompile(`nats-?(box|cli|streaming)|curl`)
	streamingImage = regexp.MustCompile(`nats-streaming`)

	databaseImage = imageNamed(`postgres(ql)?|postgis|pgvector|timescaledb(-ha)?|mysql|mariadb|mongo(db)?|redis|valkey`)
	proxyImage    = imageNamed(`nginx(-unprivileged)?|caddy|traefik|haproxy|envoy|httpd`)
	// stockImage matches other infrastructure, of which some can be set up as a client.
	stockImage = imageNamed(`minio|mc|keycloak|clickhouse(-server)?|influxdb|qdrant|elasticsearch|rabbitmq|` +
		`(cp-)?kafka|pgadmin4|pgbouncer|adminer|mailpit|mailhog|migrate|flyway|opentelemetry-collector(-contrib)?`)
)

func imageNamed(names string) *regexp.Regexp {
	return regexp.MustCompile(`(^|/)(` + names + `)([:@]|$)`)
}

func (s service) isMonitor() bool      { return monitorImage.MatchString(s.image) }
func (s service) isTool() bool         { return s.isMonitor() || toolImage.MatchString(s.image) }
func (s service) isDatabase() bool     { return databaseImage.MatchString(s.image) }
func (s service) isClient() bool       { return s.role >= likelyClient }
func (s service) isSurelyClient() bool { return s.role == sureClient }

// applications lists the services that seem to be clients of NATS. A run sees which ones are.
func (p *project) applications() []service {
	return slices.DeleteFunc(slices.Clone(p.others), func(s service) bool { return !s.isClient() })
}

// roleOf weighs the signs, from the strongest to the weakest.
func (p *project) roleOf(s service) role {
	switch {
	case s.isTool() || s.isDatabase():
		return noClient
	case proxyImage.MatchString(s.image) && p.hasOwnAddress(s): // it may pass on the connections of others
		return noSign
	case p.hasOwnAddress(s):
		return sureClient
	case stockImage.MatchString(s.image) || proxyImage.MatchString(s.image):
		return noClient
	}
	hasAddress := slices.Contains(s.protocols, overNATS)
	if !hasAddress && (slices.Contains(s.protocols, overMQTT) || slices.Contains(s.protocols, overWebSocket)) {
		return noSign // that explains why it waits for a server
	}
	code, waits := p.codeOf(s), p.waitsForServer(s)
	namesHost := slices.ContainsFunc(p.servers, s.hasHost)
	switch {
	case waits && (hasAddress || namesHost || code.usesNATS):
		return sureClient
	case waits && code.found && !p.copiesNATS(s) && !overlap(envFilesOf(s.spec), p.missing):
		return noSign
	case waits || namesHost && !hasAddress:
		return likelyClient
	case code.found && !code.usesNATS, p.isSideJob(s):
		return noSign
	case hasAddress, p.isAddressed(code):
		return sureClient
	case code.hasClient:
		return likelyClient
	}
	return noSign
}

// hasOwnAddress leaves aside what an env_file gives to several services.
func (p *project) hasOwnAddress(s service) bool {
	sharesFile := slices.ContainsFunc(p.others, func(other service) bool {
		return other.name != s.name && overlap(envFilesOf(s.spec), envFilesOf(other.spec))
	})
	if sharesFile {
		s.env = p.source.OwnEnvironment(s.name)
	}
	return slices.Contains(p.protocolsOf(s), overNATS)
}

func envFilesOf(spec types.ServiceConfig) (paths []string) {
	for _, file := range spec.EnvFiles {
		paths = append(paths, file.Path)
	}
	return paths
}

func (p *project) waitsForServer(s service) bool {
	return slices.ContainsFunc(p.servers, func(server service) bool {
		_, waits := s.spec.DependsOn[server.name]
		return waits
	})
}

// isSideJob reports whether a service only shares its code with a client, as a migration does. The project
// connects that client to the servers, and not this service.
func (p *project) isSideJob(s service) bool {
	var sharesCode bool
	for _, other := range p.others {
		if !p.waitsForServer(other) && !p.hasOwnAddress(other) {
			continue
		}
		if _, waits := s.spec.DependsOn[other.name]; waits && slices.Contains(s.protocols, overNATS) {
			return false
		}
		sharesCode = sharesCode || overlap(p.codePaths(s), p.codePaths(other))
	}
	return sharesCode
}

func (p *project) isAddressed(c code) bool {
	return slices.ContainsFunc(p.servers, func(server service) bool {
		return slices.Contains(server.addressesIn(c.addresses...), overNATS)
	})
}

// codePaths lists the files and folders with the code of a service.
func (p *project) codePaths(s service) (paths []string) {
	for _, other := range p.others { // one may build the image for several
		if s.spec.Build == nil && other.spec.Build != nil && other.spec.Image == s.spec.Image {
			s = other
		}
	}
	if b := s.spec.Build; b != nil {
		if own := filepath.Dir(dockerfileOf(b)); own != b.Context && p.code.at(own).found {
			return []string{own} // one of several programs in the context
		}
		paths = slices.Clone(s.copied)
		if !slices.ContainsFunc(paths, func(path string) bool { return p.code.at(path).found }) && s.copiesUnbuilt {
			paths = append(paths, b.Context)
		}
	}
	for _, v := range s.spec.Volumes {
		if v.Type == types.VolumeTypeBind && (isBelow(p.WorkingDir, v.Source) || isBelow(p.code.root, v.Source)) {
			paths = append(paths, v.Source)
		}
	}
	return paths
}

func (p *project) codeOf(s service) (all code) {
	for _, path := range p.codePaths(s) {
		all.add(p.code.at(path))
	}
	return all
}

// copiesNATS also looks at the libraries that a service shares with others.
func (p *project) copiesNATS(s service) bool {
	return slices.ContainsFunc(s.copied, func(path string) bool { return p.code.at(path).usesNATS })
}
