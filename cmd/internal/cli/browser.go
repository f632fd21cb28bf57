package cli

import (
	"fmt"
	"net/url"
	"os/exec"
	"runtime"
)

// OpenBrowser opens an HTTP or HTTPS URL in the user's browser, without waiting for it.
func OpenBrowser(address string) error {
	args, err := browserCommand(runtime.GOOS, address)
	if err != nil {
		return err
	}
	c := exec.Command(args[0], args[1:]...)
	if err := c.Start(); err != nil {
		return err
	}
	return c.Process.Release()
}

// browserCommand returns the command that opens a URL on an operating system. It rejects other schemes, because these
// commands also open files and run programs.
func browserCommand(goos, address string) ([]string, error) {
	if u, err := url.Parse(address); err != nil || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("%q is not an HTTP or HTTPS URL", address)
	}
	switch goos {
	case "darwin":
		return []string{"open", address}, nil
	case "windows": // not "cmd /c start", which would end the URL at the first &
		return []string{"rundll32", "url.dll,FileProtocolHandler", address}, nil
	}
	return []string{"xdg-open", address}, nil
}
