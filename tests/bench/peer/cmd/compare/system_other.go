//go:build !linux

package main

import (
	"errors"
	"os"
)

var errNotLinux = errors.New("the benchmarks need Linux")

func dropFromPageCache(*os.File) error { return errNotLinux }

func syncFileSystem(*os.File) error { return errNotLinux }
