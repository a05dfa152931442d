package queue

import (
	"fmt"
	"os"
	"strconv"
)

// Variable is the environment variable with the user's [Setting].
const EnvVar = "UNIBUS_CHAOS_QUEUE"

// Setting is how a run uses the machine's queue. With the zero value the queue measures the machine.
type Setting struct {
	Off      bool // the run waits for no other, and none waits for it
	Clusters int  // so many run at a time, however busy the machine is
}

// ReadSetting reads [Variable].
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
