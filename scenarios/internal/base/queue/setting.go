package queue

import (
	"fmt"
	"os"
	"strconv"
)

// EnvVar is the name of the environment variable that holds the user's [Setting].
const EnvVar = "UNIBUS_CHAOS_QUEUE"

// Setting says how a run uses the machine's queue. With the zero value, clusters are admitted according to the
// machine's measured load.
type Setting struct {
	Off      bool // bypass the queue: neither wait for other runs nor make them wait
	Clusters int  // if positive, run this many clusters at a time, regardless of load
}

// ReadSetting parses [EnvVar], which is "auto" (the default), "off" or a number of clusters.
func ReadSetting() (Setting, error) {
	text := os.Getenv(EnvVar)
	switch text {
	case "", "auto":
		return Setting{}, nil
	case "off":
		return Setting{Off: true}, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		return Setting{}, fmt.Errorf("%s is %q: set it to auto, off, or the number of clusters that may run at a time",
			EnvVar, text)
	}
	return Setting{Clusters: n}, nil
}
