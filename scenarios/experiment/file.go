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
	Name      string     `yaml:"name" words:"name" doc:"the name of the report's folder; default: the file's name"`
	Seed      *int       `yaml:"seed" doc:"the seed for random targets and times; default: a new seed"`
	Cluster   Cluster    `yaml:"cluster" doc:"the cluster under test"`
	Streams   []Stream   `yaml:"streams" doc:"streams to create: settings, or files from 'nats stream info --json'"`
	Consumers []Exported `yaml:"consumers" doc:"consumers to create: settings, or files from 'nats consumer info --json'"`
	Buckets   []bucket   `yaml:"buckets" doc:"key-value buckets and object stores to create: settings, or files"`
	Load      []Load     `yaml:"load" doc:"test clients; default: writers to each stream and bucket, and to CHAOS"`
	App       *App       `yaml:"app" doc:"your application, started beside the cluster with NATS_URL set"`
	Faults    []Fault    `yaml:"faults" doc:"faults and operator actions, in the order in which they run"`
	Random    *Random    `yaml:"random" doc:"faults picked at random, which run after 'faults'"`
	Checks    Checks     `yaml:"checks" doc:"optional limits that the run must stay within"`
	EnvFile   []string   `yaml:"env_file" doc:"files with NAME=value, for ${NAME} in env and args"`

	Apps    []App  `yaml:"apps" doc:"several applications, each with a name"`
	Follows []rule `yaml:"follows" doc:"rules that say which message must lead to which other message"`
	Aim     *bool  `yaml:"aim" doc:"run the default application faults before 'faults'; default: true"`

	Compose *project   `yaml:"compose" doc:"your Compose project, in which only NATS is replaced"`
	Drive   []driver   `yaml:"drive,single" doc:"work for the application: HTTP requests, messages or a command"`
	Verify  []verifier `yaml:"verify,single" doc:"commands that check the application's effects at the end"`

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

	configs     map[cluster.NodeID]*cluster.ServerConfig // of nodes that have their own
	accounts    map[string]string                        // public keys, by the names in cluster.accounts
	objectLines []int                                    // of Objects
	remarks     []string                                 // notes that are not about the verdict

	needsFault    bool            // see [plan.Plan.NeedsFault]
	relativeTimes []time.Duration // of the script; see script_times.go

	certificates []app.Certificate
	mapsUsers    bool // the configuration has verify_and_map
}

// Cluster is the system under test: one cluster, and those that it is linked to.
type Cluster struct {
	Line   int      // in the file
	Server string   `yaml:"server" doc:"a release (v2.15.3), a commit, a program, a folder with a fork, or membershipd"`
	Size   int      `yaml:"size" words:"size" doc:"the number of nodes: 1 to 9; default: 3"`
	Config string   `yaml:"config" doc:"your nats-server configuration, adapted to the test"`
	Name   string   `yaml:"name" doc:"the cluster's name; default: hub, if there are gateways or leafs"`
	Domain string   `yaml:"domain" doc:"the JetStream domain of this cluster and its gateways"`
	Tags   []string `yaml:"tags" doc:"the server_tags of the cluster's nodes"`
	DNS    bool     `yaml:"dns" doc:"nodes dial each other by DNS name"`

	Env  map[string]string `yaml:"env" doc:"environment variables that the configuration sees"`
	Args []string          `yaml:"args" doc:"nats-server's command line, such as [-js, --user, app]"`

	Gateways []site          `yaml:"gateways" doc:"further clusters, all connected by gateways"`
	Leafs    []leaf          `yaml:"leafs,count" doc:"leaf nodes: their number, or a list"`
	Nodes    map[string]node `yaml:"nodes" doc:"settings for individual nodes, by node name"`

	Account           string            `yaml:"account" doc:"the default account for streams and test clients"`
	Credentials       string            `yaml:"credentials" doc:"the default account's creds file, in operator mode"`
	SystemCredentials string            `yaml:"system_credentials" doc:"the system account's creds file"`
	Accounts          map[string]string `yaml:"accounts" doc:"creds files of further accounts, by names that you choose"`

	FileSystem string `yaml:"file_system" words:"disk" doc:"posix: a power cut loses unsynced names; default: journaled"`

	Volatile     bool          `yaml:"volatile" doc:"the store is on a tmpfs, so kill, stop and restart empty it"`
	Certificates []certificate `yaml:"certificates" doc:"certificates that your app expects; default: from config"`
}

// node is what can differ between nodes. Empty values are those of its cluster.
type node struct {
	Line    int      // in the file
	Server  string   `yaml:"server" doc:"the nats-server to run; default: cluster.server"`
	Config  string   `yaml:"config" doc:"the nats-server configuration; default: cluster.config"`
	Account string   `yaml:"account" doc:"the test clients' account, if 'config' lacks the default account"`
	Tags    []string `yaml:"tags" doc:"further server_tags"`

	Env  map[string]string `yaml:"env" doc:"environment variables, added to cluster.env"`
	Args []string          `yaml:"args" doc:"nats-server's command line; default: cluster.args"`

	overridesConfig bool // its configuration is not that of the cluster
	leaf            bool
}

// site is a further cluster.
type site struct {
	Name string `yaml:"name,scalar" doc:"the name of the cluster or leaf; default: leaf1, leaf2, ... for leafs"`
	Size int    `yaml:"size" words:"size" doc:"the number of nodes; default: cluster.size, or 1 for a leaf"`
	node
}

// leaf is a leaf node, or a cluster of them.
type leaf struct {
	site
	Domain string `yaml:"domain" doc:"the leaf's own JetStream domain; default: the leaf uses the hub's JetStream"`
	Hub    string `yaml:"hub" doc:"the cluster or leaf to connect to; default: the first cluster"`
}

// Exported is a consumer: a file that the nats command wrote, settings of the JetStream API, or
// both.
type Exported struct {
	Line    int    // in the file
	File    string `yaml:"file,scalar" doc:"a file from 'nats consumer info STREAM NAME --json'"`
	Stream  string `yaml:"stream" doc:"the consumer's stream"`
	Name    string `yaml:"name" doc:"the name; makes the consumer durable unless durable_name is empty"`
	Account string `yaml:"account" doc:"the consumer's account; default: the stream's account"`
	Cluster string `yaml:"cluster" doc:"the consumer's cluster; default: the stream's cluster"`
	arguments
}

// Stream is a file from 'nats stream info --json', settings of the JetStream API, or both.
type Stream struct {
	Line      int      // in the file
	File      string   `yaml:"file,scalar" doc:"a file from 'nats stream info NAME --json'"`
	Name      string   `yaml:"name" doc:"the name of the stream"`
	Subjects  []string `yaml:"subjects" doc:"the subjects that the stream stores"`
	Replicas  int      `yaml:"replicas" words:"replicas" doc:"the number of replicas: 1 to 5; default: 3"`
	Retention string   `yaml:"retention" words:"retention" doc:"the retention policy"`
	Storage   string   `yaml:"storage" words:"storage" doc:"the storage type"`
	Account   string   `yaml:"account" doc:"the stream's account; default: cluster.account"`
	Cluster   string   `yaml:"cluster" doc:"the cluster, or leaf with a domain, to create it in; default: the first"`
	arguments
}

// Load is some test clients. Its other keys are the options of the workload.
type Load struct {
	Line    int     // in the file
	Do      string  `yaml:"do" need:"true" words:"load" doc:"the workload; 'chaos list --workloads' explains each"`
	To      string  `yaml:"to" doc:"the stream, STREAM/consumer, bucket or subject"`
	Account string  `yaml:"account" doc:"the clients' account; default: the stream's account"`
	From    string  `yaml:"from" doc:"the cluster or node to connect to; default: all nodes except leafs"`
	Rate    float64 `yaml:"rate" doc:"operations per second for each client"`
	Clients int     `yaml:"clients" doc:"the number of clients"`
	Size    int     `yaml:"size" doc:"the message size in bytes"`
	Repeat  float64 `yaml:"repeat" doc:"the fraction of messages that are published again"`
	arguments
}

// Fault is a fault or an operator action, or several equal ones. Its other keys are its parameters.
type Fault struct {
	Line   int            // in the file
	At     *time.Duration `yaml:"at" doc:"the start time, counted from the last entry without 'at'"`
	Fault  string         `yaml:"fault" need:"true" words:"step" doc:"the fault; 'chaos list --faults' explains each"`
	Target string         `yaml:"target" doc:"what the fault hits, such as n1, leader of S, each, S/consumer or a label"`
	For    time.Duration  `yaml:"for" doc:"how long the fault is active; default: 5s"`
	Then   string         `yaml:"then" words:"then" doc:"the wait before the next entry; default: converged"`
	Repeat int            `yaml:"repeat" doc:"how many times the entry runs; default: 1"`
	Label  string         `yaml:"label" words:"name" doc:"a name by which later entries can target the same nodes"`

	Between *time.Duration `yaml:"between" doc:"the wait between nodes for target 'each'; default: until converged"`
	arguments

	repeatsAs string // if set, replaces Fault after the first repetition; see wipeOnce
}

// Random draws faults.
type Random struct {
	Line   int           // in the file
	For    time.Duration `yaml:"for" need:"true" doc:"roughly how long random faults are injected"`
	Faults []string      `yaml:"faults" words:"fault" doc:"the faults to pick from; default: kill, stop, pause, restart"`
}

// Checks are bounds. A zero value means the default.
type Checks struct {
	Line             int           // in the file
	LostMessages     string        `yaml:"lost_messages" words:"lost" doc:"acked messages that may be lost; default: 0"`
	LongestWriteGap  time.Duration `yaml:"longest_write_gap" doc:"longest time without a publish ack; default: 25s"`
	Recovery         time.Duration `yaml:"recovery" doc:"time limit for replicas to agree again; default: 60s"`
	FailedPublishes  *int          `yaml:"failed_publishes" doc:"how many publishes may fail; default: no limit"`
	CopiesComplete   []string      `yaml:"copies_complete" doc:"mirrors and sourcing streams that must be checked"`
	AppFailures      int           `yaml:"app_failures" doc:"how often an instance may exit with an error; default: 0"`
	AppStart         string        `yaml:"app_start" words:"wait" doc:"time limit to connect, or any; default: 60s"`
	AppRecovery      string        `yaml:"app_recovery" words:"wait" doc:"time limit to work again, or any; default: 60s"`
	LongestAppGap    time.Duration `yaml:"longest_app_gap" doc:"longest time without a reported success"`
	LongestUnhealthy time.Duration `yaml:"longest_unhealthy" doc:"longest time without a 2xx from the health URL"`
	AppSkip          []string      `yaml:"app_skip" words:"traffic" doc:"application claims to turn off"`

	LongestDeliveryGap time.Duration `yaml:"longest_delivery_gap" doc:"longest wait for a delivery; default: no limit"`
	Unjudged           []string      `yaml:"unjudged" doc:"streams, consumers or apps that may go unchecked"`
}
