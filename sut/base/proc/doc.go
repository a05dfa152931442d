// Package proc has what a process needs of Unix: process groups, signals, limits, owners, file locks, and temporary
// directories that are locked for as long as their process lives. It lets its users compile for Windows and for
// simulated machines, too.
package proc
