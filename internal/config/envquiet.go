package config

import (
	"bytes"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/sirupsen/logrus"
)

// quiet suppresses the "variable is not set" warning that dotenv writes to the global logrus logger, because the
// variable's name may be part of a secret. All other log output is passed through.
type quiet struct {
	mu   sync.Mutex  // held while a file is read
	kept atomic.Bool // a variable was not set
	on   io.Writer
}

var library = &quiet{on: os.Stderr}

func init() { logrus.SetOutput(library) }

var notSet = []byte("variable is not set. Defaulting to a blank string.")

// Write implements io.Writer.
func (q *quiet) Write(line []byte) (int, error) {
	if bytes.Contains(line, notSet) {
		q.kept.Store(true)
		return len(line), nil
	}
	return q.on.Write(line)
}

// parseQuietly parses an env file without logging. blank reports whether a value refers to a variable that is not set
// at that point.
func parseQuietly(content []byte, lookup dotenv.LookupFn) (env map[string]string, blank bool, err error) {
	library.mu.Lock()
	defer library.mu.Unlock()
	library.kept.Store(false)
	env, err = dotenv.ParseWithLookup(bytes.NewReader(content), lookup)
	blank = library.kept.Load()
	return env, blank, err
}
