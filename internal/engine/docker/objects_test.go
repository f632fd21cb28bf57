package docker

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"time"
)

// These values are stored in containers and images, or shown to users. They are spelled out, so that changing one fails a test.
const (
	wantlabelBuild          = "kontiki.build"
	wantlabelSource         = "kontiki.source"
	wantlabelBinary         = "kontiki.binary"
	wantimportedAs          = "kontiki's project server"
	wantfilesMount          = "/.kontiki-files"
	wantoptionICC           = "com.docker.network.bridge.enable_icc"
	wantcreatingServerImage = "[1/1] create the site server image (first use on this Docker engine)"
	wantlegacyStepPeriod    = 100_000
	wantappMemory           = 512 << 20
	wantpidsLimit           = 512
	wantstatsConcurrency    = 32
	wantoldImage            = time.Hour
	wantpullsEnd            = 10 * time.Second
	wantoldestAPI           = "1.41"
)

var wantappCapabilities = []string{"CHOWN", "DAC_OVERRIDE", "FOWNER", "KILL", "NET_BIND_SERVICE", "SETGID", "SETUID"}

// The agent recognizes the kinds of failed checks by these methods.
type (
	wantendedError         interface{ Ended() bool }
	wantinterruptedError   interface{ Interrupted() bool }
	wantstillStartingError interface{ Young() bool }
)

// markerFile is the path of the file that records an unfinished pull.
type markerFile2 string

func (e *Engine) pullsDir() string { return filepath.Join(e.cfg.DataDir, "docker", "pulling") }

func (e *Engine) markerOf(exact string) markerFile2 {
	return markerFile2(filepath.Join(e.pullsDir(), url.QueryEscape(exact)))
}

func (m markerFile2) open() bool {
	_, err := os.Stat(string(m))
	return err == nil
}

// entries returns the size of a map in a struct of another package.
func entries(of any, field string) int { return reflect.ValueOf(of).Elem().FieldByName(field).Len() }

// containerLogs reads the output of the deployment's containers.
func (e *Engine) containerLogs(ctx context.Context, project, deployment string, since time.Time, follow bool, fn func(time.Time, bool, string) error) error {
	found, err := e.list(ctx, application(project, deployment))
	for _, c := range found {
		err = errors.Join(err, e.readLogs(ctx, c.ID, LogOptions{Since: since, Follow: follow}, fn))
	}
	return err
}

// responds reports whether an endpoint responds to HTTP, with any status.
func responds(endpoint string) bool {
	res, err := (&http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}).Head(endpoint)
	return err == nil && res.Body.Close() == nil
}
