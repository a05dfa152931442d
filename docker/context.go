package docker

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/moby/client"
)

// This file makes the harness use the same engine as the docker command.
//
// The docker command selects its engine by DOCKER_HOST or, if that is unset, by a Docker context: the context
// named in DOCKER_CONTEXT, or else the current context in config.json. testcontainers does not support contexts,
// so we translate the context into DOCKER_HOST and the TLS environment variables. Compose and other child
// processes inherit those variables.

const (
	envContext = "DOCKER_CONTEXT"
	envConfig  = "DOCKER_CONFIG"
	// envTLS enables TLS. Without it, the docker command uses TLS only if DOCKER_TLS_VERIFY is set.
	envTLS = "DOCKER_TLS"
)

// variables is a set of changes to the environment. An empty value unsets the variable.
type variables map[string]string

// export applies the changes to this process's environment.
func (v variables) export() (err error) {
	for name, value := range v {
		if value == "" {
			err = errors.Join(err, os.Unsetenv(name))
		} else {
			err = errors.Join(err, os.Setenv(name, value))
		}
	}
	return err
}

// engineVariables returns the environment variables that select the docker command's engine, or nil if the
// environment needs no change. It fails if the selected context cannot be used.
func engineVariables() (variables, error) {
	home, _ := os.UserHomeDir() // without a home directory, there is no configuration to find
	dir := cmp.Or(os.Getenv(envConfig), filepath.Join(home, ".docker"))
	if os.Getenv(client.EnvOverrideHost) != "" {
		if os.Getenv(client.EnvTLSVerify) == "" || missingTLSFile(dir) != "" {
			return nil, nil
		}
		// Like the docker command, look for the certificates in the configuration directory by default.
		return variables{client.EnvOverrideCertPath: cmp.Or(os.Getenv(client.EnvOverrideCertPath), dir)}, nil
	}
	name := os.Getenv(envContext)
	if name == "" {
		config, err := readJSON[struct{ CurrentContext string }](filepath.Join(dir, "config.json"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("find the current Docker context: %w", err)
		}
		name = config.CurrentContext
	}
	if name == "" || name == "default" {
		return nil, nil
	}
	v, err := readContext(dir, name)
	if err == nil {
		err = checkListening(v[client.EnvOverrideHost])
	}
	if err != nil {
		return nil, fmt.Errorf("the Docker context %q: %w", name, err)
	}
	return v, nil
}

// contextMeta is the part of a context's meta.json that we need. 'docker context create' writes the file.
type contextMeta struct {
	Endpoints map[string]struct {
		Host          string
		SkipTLSVerify bool
	}
}

// readContext returns the environment variables that are equivalent to the named context. dir is the docker
// command's configuration directory.
func readContext(dir, name string) (variables, error) {
	// The docker command names a context's directories after the SHA-256 of the context's name.
	id := fmt.Sprintf("%x", sha256.Sum256([]byte(name)))
	meta, err := readJSON[contextMeta](filepath.Join(dir, "contexts", "meta", id, "meta.json"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New("it does not exist; see 'docker context ls'")
	}
	if err != nil {
		return nil, err
	}
	endpoint := meta.Endpoints["docker"]
	// Unset inherited TLS variables, which belong to another engine.
	v := variables{client.EnvOverrideHost: endpoint.Host, client.EnvOverrideCertPath: "", client.EnvTLSVerify: "",
		envTLS: ""}
	certs, err := filepath.Abs(filepath.Join(dir, "contexts", "tls", id, "docker"))
	if err != nil {
		return nil, err
	}
	files, _ := os.ReadDir(certs) // most contexts have no TLS directory
	usesTLS := strings.HasPrefix(endpoint.Host, "tcp://") && (len(files) > 0 || endpoint.SkipTLSVerify)
	if !usesTLS {
		return v, nil
	}
	if file := missingTLSFile(certs); file != "" {
		return nil, fmt.Errorf("it uses TLS but has no %s; set ca, cert and key with 'docker context update'", file)
	}
	v[client.EnvOverrideCertPath] = certs
	v[envTLS] = "1"
	if !endpoint.SkipTLSVerify {
		v[client.EnvTLSVerify] = "1"
	}
	return v, nil
}

// missingTLSFile returns the first file that dir lacks to serve as DOCKER_CERT_PATH, or "" if dir is complete.
func missingTLSFile(dir string) string {
	for _, name := range []string{"ca.pem", "cert.pem", "key.pem"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			return name
		}
	}
	return ""
}

// readJSON decodes the file at path. An empty file yields the zero value.
func readJSON[T any](path string) (v T, err error) {
	text, err := os.ReadFile(path)
	if err != nil || len(text) == 0 {
		return v, err
	}
	if err := json.Unmarshal(text, &v); err != nil {
		return v, fmt.Errorf("read %s: %w", path, err)
	}
	return v, nil
}

// checkListening returns an error unless the engine at host, a DOCKER_HOST value, accepts connections.
func checkListening(host string) error {
	u, err := client.ParseHostURL(host)
	if err != nil {
		return err
	}
	if u.Scheme == "ssh" {
		return errors.New("ssh:// is not supported; run chaos on the engine's machine, or choose a local engine")
	}
	conn, err := net.DialTimeout(u.Scheme, u.Host, connectTimeout)
	if err != nil {
		return err
	}
	return conn.Close()
}
