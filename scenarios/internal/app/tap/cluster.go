package tap

import (
	"crypto/tls"
	"errors"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/pki"
)

// Nodes converts cluster nodes to the tap's [Node] type.
func Nodes(members []cluster.Node) (nodes []Node) {
	for _, n := range members {
		_, addr, _ := strings.Cut(n.Endpoints().Client, "://")
		nodes = append(nodes, Node{Name: string(n.ID()), Addr: addr, Monitor: n.Endpoints().Monitor})
	}
	return nodes
}

// TLS returns a value for [Options.TLS], with a certificate for host that is signed by the CA that
// the cluster's clients trust.
func TLS(trust cluster.Trust, host string) (*tls.Config, error) {
	authority, err := pki.ParseAuthority(trust.Client.Cert, trust.Client.Key)
	if err != nil {
		return nil, err
	}
	pair, err := authority.Issue(pki.Request{Name: "chaos", Hosts: []string{host, "localhost"}})
	if err != nil {
		return nil, err
	}
	cert, err := pair.TLS()
	roots, poolErr := pki.Pool(trust.ClientRoots)
	return &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: roots}, errors.Join(err, poolErr)
}
