package certs

import (
	"context"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	awsroute53 "github.com/aws/aws-sdk-go-v2/service/route53"
	"github.com/libdns/route53"

	"kontiki/errs"
)

const route53Region = "us-east-1" // the region of Route 53's global endpoint

// route53Provider changes zones through the Amazon Route 53 API.
type route53Provider struct {
	route53.Provider
	client *awsroute53.Client
}

func newRoute53(ctx context.Context, keyID, secret string) (*route53Provider, error) {
	if keyID == "" || secret == "" { // without a key, the library would fall back to the machine's own AWS role
		return nil, errs.New(errs.Invalid, "the Route 53 credential has no access key").WithHint("use the access key ID as the username, and the secret access key as the secret")
	}
	// Load the configuration here to report errors. The library loads it too, but exits the process if that fails.
	cfg, err := config.LoadDefaultConfig(ctx, config.WithRegion(route53Region), config.WithCredentialsProvider(credentials.NewStaticCredentialsProvider(keyID, secret, "")))
	if err != nil {
		return nil, errs.New(errs.Invalid, "failed to load the AWS configuration: %w", err).WithHint("fix or remove the node's AWS_* environment variables and ~/.aws/config")
	}
	return &route53Provider{client: awsroute53.NewFromConfig(cfg), Region: route53Region, AccessKeyId: keyID, SecretAccessKey: secret,
		WaitForRoute53Sync: true, SkipRoute53SyncOnDelete: true, Route53MaxWait: propagationTimeout}, nil
}

// findZone implements provider. A public CA cannot see private zones, so a private zone is used only if no public zone
// contains the name. The library's own lookup is not used, because it returns the first zone with a name, even a
// private zone.
func (p *route53Provider) findZone(ctx context.Context, name string) (zone, error) {
	ctx, cancel := context.WithTimeout(ctx, providerTimeout)
	defer cancel()
	var found zone
	for _, domain := range zoneCandidates(name) {
		list, err := p.client.ListHostedZonesByName(ctx, &awsroute53.ListHostedZonesByNameInput{DNSName: &domain})
		if err != nil {
			return zone{}, errs.New(errs.Unavailable, "failed to list the Route 53 hosted zones: %w", err).
				WithHint("check the access key; it requires route53:ListHostedZonesByName, ListResourceRecordSets, ChangeResourceRecordSets and GetChange")
		}
		for _, z := range list.HostedZones { // the list also includes zones with other names
			private := z.Config != nil && z.Config.PrivateZone
			if aws.ToString(z.Name) != domain+"." || private && found.name != "" {
				continue
			}
			found, p.HostedZoneID = zone{name: domain + ".", synchronous: true}, strings.TrimPrefix(aws.ToString(z.Id), "/hostedzone/")
			if !private {
				return found, nil
			}
		}
	}
	if found.name == "" {
		return zone{}, noZone("the AWS account", name)
	}
	return found, nil
}
