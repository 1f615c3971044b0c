//go:build !linux

package main

import (
	"errors"
	"os"
)

func dropFromPageCache(*os.File) error { return errors.New("the benchmarks need Linux") }
