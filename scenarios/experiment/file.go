package experiment

import (
	"time"

	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// File is an experiment. In tags, "need" marks what must be given, "words" names a list of the
// allowed words, and "doc" is shown by editors. A key with the option "scalar" can stand for its
// whole mapping, and a list with the option "count" can be written as its length. One with the
// option "single" can be written as its only item.
type File struct {
	Name      string     `yaml:"name" words:"name" doc:"the name of the report's folder; default: that of the file"`
	Seed      *int       `yaml:"seed" doc:"repeats targets and times, as --seed does; default: a new one"`
	Cluster   Cluster    `yaml:"cluster" doc:"the cluster under test"`
	Streams   []Stream   `yaml:"streams" doc:"streams to create: settings, or files from 'nats stream info --json'"`
	Consumers []Exported `yaml:"consumers" doc:"consumers to create: settings, or files from 'nats consumer info --json'"`
	Buckets   []bucket   `yaml:"buckets" doc:"key-value buckets and object stores to create: settings, or files"`
	Load      []Load     `yaml:"load" doc:"test clients; default: writers to each stream and bucket, and to CHAOS"`
	App       *App       `yaml:"app" doc:"your application, started beside the cluster with NATS_URL set"`
	Faults    []Fault    `yaml:"faults" doc:"faults and operator actions: in this order, or each at its time"`
	Random    *Random    `yaml:"random" doc:"faults that the seed draws, after the others"`
	Checks    Checks     `yaml:"checks" doc:"bounds; streams and consumers are judged without them"`
	EnvFile   []string   `yaml:"env_file" doc:"files with NAME=value, for ${NAME} in env and args"`

	Apps    []App  `yaml:"apps" doc:"several applications, each with a name"`
	Follows []rule `yaml:"follows" doc:"what follows what in them: each order leads to one invoice"`
	Aim     *bool  `yaml:"aim" doc:"try their weak moments before the faults; default: true"`

	Compose *project   `yaml:"compose" doc:"your Compose project, in which only NATS is replaced"`
	Drive   []driver   `yaml:"drive,single" doc:"work for the application: HTTP requests, messages or a command"`
	Verify  []verifier `yaml:"verify,single" doc:"commands that look at its effects at the end"`

	Setup []setupStep `yaml:"setup,single" doc:"steps that run once before the drivers, such as a login"`

	Script []scriptStep `yaml:"script" doc:"exact calls and faults, with the answers that you expect"`

	found
}

// found is what the file and others that it names say together.
type found struct {
	Source   string                // the file
	Dir      string                // its folder; other files are relative to it
	Account  string                // of the streams, as nodes name it
	Settings *cluster.ServerConfig // completed by the backend; nil for membershipd
	LeftOut  []string              // of the user's configuration, streams and consumers
	Objects  []workload.Object     // streams and consumers to create

	configs  map[cluster.NodeID]*cluster.ServerConfig // of nodes that have their own
	accounts map[string]string                        // public keys, by the names in cluster.accounts
	lines    []int                                    // of Objects
	remarks  []string                                 // notes that are not about the verdict

	certificates []app.Certificate
	mapsUsers    bool // the configuration has verify_and_map
}

// Cluster is the system under test: one cluster, and those that it is linked to.
type Cluster struct {
	Line   int      // in the file
	Server string   `yaml:"server" doc:"a release (v2.15.3), a commit, a program, a folder with a fork, or membershipd"`
	Size   int      `yaml:"size" words:"size" doc:"nodes: 1 to 9; default: 3"`
	Config string   `yaml:"config" doc:"your nats-server configuration, adapted to the test"`
	Name   string   `yaml:"name" doc:"of the cluster; default with gateways or leafs: hub"`
	Domain string   `yaml:"domain" doc:"the JetStream domain of this cluster and its gateways"`
	Tags   []string `yaml:"tags" doc:"server_tags of its nodes"`
	DNS    bool     `yaml:"dns" doc:"nodes dial each other by name"`

	Env  map[string]string `yaml:"env" doc:"environment variables that the configuration sees"`
	Args []string          `yaml:"args" doc:"nats-server's command line, such as [-js, --user, app]"`

	Gateways []site          `yaml:"gateways" doc:"further clusters, joined to this one and each other by gateways"`
	Leafs    []leaf          `yaml:"leafs,count" doc:"leaf nodes: their number, or a list"`
	Nodes    map[string]node `yaml:"nodes" doc:"what differs on single nodes, by their names"`

	Account           string            `yaml:"account" doc:"of streams and test clients, if there are several"`
	Credentials       string            `yaml:"credentials" doc:"of the test clients, if accounts are in JWTs"`
	SystemCredentials string            `yaml:"system_credentials" doc:"the same for the system account"`
	Accounts          map[string]string `yaml:"accounts" doc:"the same for further accounts, by names that you choose"`

	FileSystem string `yaml:"file_system" words:"disk" doc:"what a power failure takes; default: journaled"`

	Volatile     bool          `yaml:"volatile" doc:"the store is on a tmpfs: kill, stop and restart empty it"`
	Certificates []certificate `yaml:"certificates" doc:"that your application expects; default: that of config"`
}

// node is what can differ between nodes. Empty values are those of its cluster.
type node struct {
	Line    int      // in the file
	Server  string   `yaml:"server" doc:"default: that of the cluster"`
	Config  string   `yaml:"config" doc:"a configuration of its own; default: that of the cluster"`
	Account string   `yaml:"account" doc:"of the test clients in that configuration, if it lacks the usual one"`
	Tags    []string `yaml:"tags" doc:"server_tags"`

	Env  map[string]string `yaml:"env" doc:"environment variables, added to those of the cluster"`
	Args []string          `yaml:"args" doc:"nats-server's command line; default: that of the cluster"`

	own  bool // its configuration is not that of the cluster
	leaf bool
}

// site is a further cluster.
type site struct {
	Name string `yaml:"name,scalar" doc:"of the cluster; default for leafs: leaf1, leaf2, ..."`
	Size int    `yaml:"size" words:"size" doc:"nodes; default: that of the first cluster, and 1 for a leaf"`
	node
}

// leaf is a leaf node, or a cluster of them.
type leaf struct {
	site
	Domain string `yaml:"domain" doc:"gives it JetStream of its own; default: it uses that of the hub"`
	Hub    string `yaml:"hub" doc:"the cluster or leaf that it connects to; default: the first cluster"`
}

// Exported is a consumer: a file that the nats command wrote, settings of the JetStream API, or
// both.
type Exported struct {
	Line    int    // in the file
	File    string `yaml:"file,scalar" doc:"from 'nats consumer info STREAM NAME --json'"`
	Stream  string `yaml:"stream" doc:"the name of its stream"`
	Name    string `yaml:"name" doc:"makes it durable, unless durable_name is empty; default: it is ephemeral"`
	Account string `yaml:"account" doc:"default: that of its stream"`
	Cluster string `yaml:"cluster" doc:"default: that of its stream"`
	arguments
}

// Stream is a file from 'nats stream info --json', settings of the JetStream API, or both.
type Stream struct {
	Line      int      // in the file
	File      string   `yaml:"file,scalar" doc:"from 'nats stream info NAME --json'"`
	Name      string   `yaml:"name" doc:"the name of the stream"`
	Subjects  []string `yaml:"subjects" doc:"the subjects that it stores"`
	Replicas  int      `yaml:"replicas" words:"replicas" doc:"copies of each message: 1 to 5; default: 3"`
	Retention string   `yaml:"retention" words:"retention" doc:"when messages are deleted"`
	Storage   string   `yaml:"storage" words:"storage" doc:"where messages are kept"`
	Account   string   `yaml:"account" doc:"default: cluster.account"`
	Cluster   string   `yaml:"cluster" doc:"the cluster, or the leaf with a domain, that has it; default: the first"`
	arguments
}

// Load is some test clients. Its other keys are the options of the workload.
type Load struct {
	Line    int     // in the file
	Do      string  `yaml:"do" need:"true" words:"load" doc:"what the clients do"`
	To      string  `yaml:"to" doc:"the stream, STREAM/consumer, bucket or subject"`
	Account string  `yaml:"account" doc:"of the clients; default: that of the stream"`
	From    string  `yaml:"from" doc:"the cluster or node that they connect to; default: all but leafs"`
	Rate    float64 `yaml:"rate" doc:"operations a second and client"`
	Clients int     `yaml:"clients" doc:"the number of clients"`
	Size    int     `yaml:"size" doc:"bytes of a message"`
	Repeat  float64 `yaml:"repeat" doc:"the share of messages that are published again"`
	arguments
}

// Fault is a fault or an operator action, or several equal ones. Its other keys are its parameters.
type Fault struct {
	Line   int            // in the file
	At     *time.Duration `yaml:"at" doc:"the time from the start of the faults"`
	Fault  string         `yaml:"fault" need:"true" words:"step" doc:"the fault; 'chaos list --faults' explains them"`
	Target string         `yaml:"target" doc:"n1, leader of S, followers of S, meta leader, each, S/consumer, a label ..."`
	For    time.Duration  `yaml:"for" doc:"how long it is in force before 'then', also 0s; default: 5s"`
	Then   string         `yaml:"then" words:"then" doc:"until the next fault: converged, or a duration"`
	Repeat int            `yaml:"repeat" doc:"how often it happens"`
	Label  string         `yaml:"label" words:"name" doc:"a later target with this name is the same nodes"`

	Between *time.Duration `yaml:"between" doc:"the wait between nodes for target 'each'; default: until converged"`
	arguments
}

// Random draws faults.
type Random struct {
	Line   int           // in the file
	For    time.Duration `yaml:"for" need:"true" doc:"about how long faults are injected"`
	Faults []string      `yaml:"faults" words:"fault" doc:"also operator actions; default: kill, stop, pause, restart"`
}

// Checks are bounds. A zero value means the default.
type Checks struct {
	Line             int           // in the file
	LostMessages     string        `yaml:"lost_messages" words:"lost" doc:"acknowledged messages that may be lost"`
	LongestWriteGap  time.Duration `yaml:"longest_write_gap" doc:"without an acknowledged publish; default: 25s"`
	Recovery         time.Duration `yaml:"recovery" doc:"until all replicas agree again; default: 60s"`
	FailedPublishes  *int          `yaml:"failed_publishes" doc:"the most that may fail; default: they are counted"`
	CopiesComplete   []string      `yaml:"copies_complete" doc:"mirrors and streams with sources that must be judged"`
	AppFailures      int           `yaml:"app_failures" doc:"exits with an error; default: 0"`
	AppStart         string        `yaml:"app_start" words:"wait" doc:"until it connects, or any; default: 60s"`
	AppRecovery      string        `yaml:"app_recovery" words:"wait" doc:"until it works again, or any; default: 60s"`
	LongestAppGap    time.Duration `yaml:"longest_app_gap" doc:"without a success that the application reports"`
	LongestUnhealthy time.Duration `yaml:"longest_unhealthy" doc:"without a 2xx from the health URL"`
	AppSkip          []string      `yaml:"app_skip" words:"traffic" doc:"claims about its traffic that are not made"`

	LongestDeliveryGap time.Duration `yaml:"longest_delivery_gap" doc:"while messages wait; default: it is measured"`
	Unjudged           []string      `yaml:"unjudged" doc:"streams, buckets, STREAM/consumer or idle applications"`
}
