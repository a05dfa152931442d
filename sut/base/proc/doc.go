// Package proc has what a process needs of Unix: process groups, signals, limits and owners. It lets its
// users compile for Windows and for simulated machines, too.
package proc
