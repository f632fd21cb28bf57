//go:build !linux

package docker

import "kontiki/errs"

func restrictedRawProfile() (string, error) {
	return "", errs.New(errs.Invalid, "on a node that does not run Linux, the NET_RAW capability must be granted as a host right").WithField("cap_add").WithHint("remove NET_RAW from cap_add")
}
