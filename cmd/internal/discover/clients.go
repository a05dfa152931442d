package discover

import (
	"path/filepath"
	"regexp"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
)

// This file decides for 'chaos init' which Compose services are NATS clients, and therefore form the application. In a
// project, servers are the services that run nats-server, and otherServices are the candidates.
//
// No single piece of evidence is reliable. A shared env_file gives NATS_URL to services that never connect, and
// a migration job may be built from the same code as a worker. likelihoodOf therefore combines the image name, the
// configured addresses, depends_on and a scan of the source code.

// clientLikelihood is how likely a service is to be a NATS client.
type clientLikelihood int

const (
	notClient clientLikelihood = iota // known not to be part of the application, even if it has a server's address
	noEvidence
	likelyClient
	sureClient
)

// These patterns match a service's image, or the base image in its Dockerfile.
var (
	// monitorImage matches monitoring tools, and toolImage matches tools that may also provision NATS.
	monitorImage = regexp.MustCompile(`nats-?(surveyor|top|ui|webui|dashboard|board|exporter)|/nui\b|` +
		`(^|/)(prom|prometheus|grafana)/|/(cadvisor|node-exporter)\b`)
	toolImage      = regexp.MustCompile(`nats-?(box|cli|streaming)|curl`)
	streamingImage = regexp.MustCompile(`nats-streaming`)

	databaseImage = imageNamed(`postgres(ql)?|postgis|pgvector|timescaledb(-ha)?|mysql|mariadb|mongo(db)?|redis|valkey`)
	proxyImage    = imageNamed(`nginx(-unprivileged)?|caddy|traefik|haproxy|envoy|httpd`)
	// infrastructureImage matches other off-the-shelf services, some of which can be configured as clients.
	infrastructureImage = imageNamed(`minio|mc|keycloak|clickhouse(-server)?|influxdb|qdrant|elasticsearch|rabbitmq|` +
		`(cp-)?kafka|pgadmin4|pgbouncer|adminer|mailpit|mailhog|migrate|flyway|opentelemetry-collector(-contrib)?`)
)

// imageNamed returns a pattern that matches the alternatives in names, with any registry, tag or digest.
func imageNamed(names string) *regexp.Regexp {
	return regexp.MustCompile(`(^|/)(` + names + `)([:@]|$)`)
}

func (s service) isMonitor() bool      { return monitorImage.MatchString(s.image) }
func (s service) isTool() bool         { return s.isMonitor() || toolImage.MatchString(s.image) }
func (s service) isDatabase() bool     { return databaseImage.MatchString(s.image) }
func (s service) isClient() bool       { return s.likelihood >= likelyClient }
func (s service) isSurelyClient() bool { return s.likelihood == sureClient }

// applications returns the services that appear to be NATS clients. Only a run can confirm that they are.
func (p *project) applications() []service {
	return slices.DeleteFunc(slices.Clone(p.otherServices), func(s service) bool { return !s.isClient() })
}

// likelihoodOf classifies a service, considering the strongest evidence first.
func (p *project) likelihoodOf(s service) clientLikelihood {
	switch {
	case s.isTool() || s.isDatabase():
		return notClient
	case proxyImage.MatchString(s.image) && p.hasOwnAddress(s): // it may only forward other services' connections
		return noEvidence
	case p.hasOwnAddress(s):
		return sureClient
	case infrastructureImage.MatchString(s.image) || proxyImage.MatchString(s.image):
		return notClient
	}
	// s.protocols lists the protocols for which s has a server's address, even if only from a shared env_file.
	hasAddress := slices.Contains(s.protocols, overNATS)
	if !hasAddress && (slices.Contains(s.protocols, overMQTT) || slices.Contains(s.protocols, overWebSocket)) {
		return noEvidence // MQTT or WebSocket use would explain a depends_on
	}
	// code.usesNATS is weak evidence: any mention of NATS or port 4222. code.importsNATS needs an import of a client.
	code := p.codeEvidenceOf(s)
	hasBareHost := slices.ContainsFunc(p.servers, s.hasHost) // as in NATS_HOST=nats
	if p.dependsOnServer(s) {
		if hasAddress || hasBareHost || code.usesNATS {
			return sureClient
		}
		envFileMayHoldAddress := shareAny(envFilesOf(s.spec), p.missingEnvFiles)
		if code.hasSource && !p.copiesNATSCode(s) && !envFileMayHoldAddress {
			return noEvidence // its code was found, and does not mention NATS
		}
		return likelyClient
	}
	// Without a depends_on, only the configuration and the code can show that s is a client.
	switch {
	case hasBareHost && !hasAddress:
		return likelyClient
	case code.hasSource && !code.usesNATS, p.isSideJob(s): // any address probably comes from a shared env_file
		return noEvidence
	case hasAddress, p.hasServerAddress(code):
		return sureClient
	case code.importsNATS:
		return likelyClient
	}
	return noEvidence
}

// hasOwnAddress reports whether s has a server's NATS address. If s shares an env_file with another service,
// variables from its env files do not count.
func (p *project) hasOwnAddress(s service) bool {
	sharesFile := slices.ContainsFunc(p.otherServices, func(other service) bool {
		return other.name != s.name && shareAny(envFilesOf(s.spec), envFilesOf(other.spec))
	})
	if sharesFile {
		s.env = p.source.OwnEnvironment(s.name) // only its 'environment' key; s is a copy
	}
	return slices.Contains(p.protocolsOf(s), overNATS)
}

func envFilesOf(spec types.ServiceConfig) (paths []string) {
	for _, file := range spec.EnvFiles {
		paths = append(paths, file.Path)
	}
	return paths
}

func (p *project) dependsOnServer(s service) bool {
	return slices.ContainsFunc(p.servers, func(server service) bool {
		_, dependsOn := s.spec.DependsOn[server.name]
		return dependsOn
	})
}

// isSideJob reports whether s merely shares its code with a client, as a migration does. A service that has a
// NATS address and depends on a client is not a side job.
func (p *project) isSideJob(s service) bool {
	var sharesCode bool
	for _, other := range p.otherServices {
		if looksLikeClient := p.dependsOnServer(other) || p.hasOwnAddress(other); !looksLikeClient {
			continue
		}
		if _, dependsOn := s.spec.DependsOn[other.name]; dependsOn && slices.Contains(s.protocols, overNATS) {
			return false
		}
		sharesCode = sharesCode || shareAny(p.codePaths(s), p.codePaths(other))
	}
	return sharesCode
}

// hasServerAddress reports whether the scanned code contains the NATS address of one of the project's servers.
func (p *project) hasServerAddress(c codeEvidence) bool {
	return slices.ContainsFunc(p.servers, func(server service) bool {
		return slices.Contains(server.protocolsIn(c.addresses...), overNATS)
	})
}

// codePaths returns the files and directories that hold a service's code, judging by its Dockerfile and bind
// mounts.
func (p *project) codePaths(s service) (paths []string) {
	for _, other := range p.otherServices { // another service may build the image that s runs
		if s.spec.Build == nil && other.spec.Build != nil && other.spec.Image == s.spec.Image {
			s = other
		}
	}
	if b := s.spec.Build; b != nil {
		if dir := filepath.Dir(dockerfileOf(b)); dir != b.Context && p.codeIndex.scan(dir).hasSource {
			return []string{dir} // the Dockerfile lies next to one of several programs in the build context
		}
		paths = slices.Clone(s.fromImage.hints.copiedPaths) // what the Dockerfile copies into the image
		// If the image copies only something that is built beforehand, the source may be anywhere in the context.
		copiesSource := slices.ContainsFunc(paths, func(path string) bool { return p.codeIndex.scan(path).hasSource })
		if !copiesSource && s.fromImage.hints.copiesUnknown {
			paths = append(paths, b.Context)
		}
	}
	for _, v := range s.spec.Volumes {
		if v.Type == types.VolumeTypeBind && (isBelow(p.WorkingDir, v.Source) || isBelow(p.codeIndex.root, v.Source)) {
			paths = append(paths, v.Source)
		}
	}
	return paths
}

func (p *project) codeEvidenceOf(s service) (all codeEvidence) {
	for _, path := range p.codePaths(s) {
		all.add(p.codeIndex.scan(path))
	}
	return all
}

// copiesNATSCode reports whether anything that the service's Dockerfile copies mentions NATS. Unlike codeEvidenceOf, it
// always includes libraries shared with other services.
func (p *project) copiesNATSCode(s service) bool {
	return slices.ContainsFunc(s.fromImage.hints.copiedPaths, func(path string) bool {
		return p.codeIndex.scan(path).usesNATS
	})
}
