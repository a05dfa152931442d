package main

import _ "github.com/unibus/unibus" // the source, from which an installed chaos builds what it starts
