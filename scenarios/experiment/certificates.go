package experiment

import (
	"crypto/tls"
	"errors"
	"path/filepath"

	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/natsconf"
	"github.com/unibus/unibus/sut/spelling"
)

// certificate is one that the servers show in production.
type certificate struct {
	Line int    // in the file
	Cert string `yaml:"cert_file" need:"true" doc:"as PEM"`
	Key  string `yaml:"key_file" need:"true" doc:"as PEM"`
	CA   string `yaml:"ca_file" doc:"its authority"`
}

func (c certificate) read(dir string) (own app.Certificate, err error) {
	read := func(name string) []byte {
		content, unread := spelling.ReadFile(relative(dir, name), maxFileBytes)
		err = errors.Join(err, unread)
		return content
	}
	own.Cert, own.Key = read(c.Cert), read(c.Key)
	own.CA = own.Cert // it may have signed itself
	if c.CA != "" {
		own.CA = read(c.CA)
	}
	if err == nil {
		_, err = tls.X509KeyPair(own.Cert, own.Key)
	}
	return own, err
}

// readCertificates takes those that the file names, or else that of the configuration if this machine has it.
func (f *File) readCertificates(p *Problems) {
	for _, c := range f.Cluster.Certificates {
		own, err := c.read(f.Dir)
		if err != nil {
			p.at(c.Line, "certificates: %v", err)
		}
		f.certificates = append(f.certificates, own)
	}
	n := f.usualNode()
	if n.Config == "" || f.Settings == nil || !f.Settings.TLS() {
		return
	}
	parsed, _ := natsconf.Source{File: f.path(n.Config), Env: n.Env}.Parse() // it was read before
	written := &cluster.ServerConfig{Settings: parsed.Settings}
	block, _ := parsed.Settings["tls"].(cluster.Settings)
	f.mapsUsers = block["verify_and_map"] == true
	c := certificate{Cert: setting(written, "tls", "cert_file"), Key: setting(written, "tls", "key_file"),
		CA: setting(written, "tls", "ca_file")}
	for _, dir := range []string{f.Dir, filepath.Dir(f.path(n.Config))} {
		if own, err := c.read(dir); err == nil && len(f.certificates) == 0 {
			f.certificates = append(f.certificates, own)
		}
	}
}
