//go:build !linux

package docker

import "kontiki/errs"

func restrictedRawProfile() (string, error) {
	return "", errs.New(errs.Invalid, "NET_RAW without a host right requires a node that runs on Linux").WithField("cap_add").WithHint("remove NET_RAW from cap_add")
}
