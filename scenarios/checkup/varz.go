package checkup

import "time"

// varz holds the fields of a varz response that the checks use. The response is the same over HTTP
// and through the system account.
type varz struct {
	ID          string    `json:"server_id"`
	Name        string    `json:"server_name"`
	Version     string    `json:"version"`
	Auth        bool      `json:"auth_required"`
	Connections int       `json:"connections"`
	MaxConn     int       `json:"max_connections"`
	MaxPayload  int64     `json:"max_payload"`
	MaxPending  int64     `json:"max_pending"`
	Start       time.Time `json:"start"`
	Now         time.Time `json:"now"`
	Tags        []string  `json:"tags"`
	Operators   []string  `json:"trusted_operators_jwt"`
	System      string    `json:"system_account"`
	Leafs       int       `json:"leafnodes"`

	listener // for clients
	Cluster  struct {
		Name string   `json:"name"`
		Host string   `json:"addr"`
		Port int      `json:"cluster_port"`
		TLS  bool     `json:"tls_required"`
		Pool int      `json:"pool_size"`
		URLs []string `json:"urls"`

		CertExpiry time.Time `json:"tls_cert_not_after"`
	} `json:"cluster"`
	Gateway struct {
		listener
		Name    string `json:"name"`
		Remotes []struct {
			Name string `json:"name"`
		} `json:"gateways"`
	} `json:"gateway"`
	Leaf struct {
		listener
		Remotes []struct {
			Account string   `json:"local_account"`
			URLs    []string `json:"urls"`
		} `json:"remotes"`
	} `json:"leaf"`
	Websocket struct {
		listener
		NoTLS bool `json:"no_tls"`
	} `json:"websocket"`
	MQTT struct {
		listener
		TLSTimeout float64 `json:"tls_timeout"` // some releases set it without a tls block too
	} `json:"mqtt"`
	JetStream struct {
		Config struct {
			UniqueTag string `json:"unique_tag"`
		} `json:"config"`
	} `json:"jetstream"`

	anonymous anonymousLogin // not from varz: the result of our attempt to connect without credentials
}

// listener describes a port on which a server listens. Port is 0 if the listener is not configured.
type listener struct {
	Host       string    `json:"host"`
	Port       int       `json:"port"`
	TLS        bool      `json:"tls_required"`       // not reported for WebSocket and MQTT
	Verify     bool      `json:"tls_verify"`         // not reported for WebSocket and MQTT
	NoAuthUser string    `json:"no_auth_user"`       // reported only for WebSocket and MQTT
	CertExpiry time.Time `json:"tls_cert_not_after"` // reported since 2.12.4
}
