package scribe

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

var (
	tokenForm    = regexp.MustCompile(`^scribe_[0-9A-Za-z]{38}$`)
	tokenAnyForm = regexp.MustCompile(`(scribe_)[0-9A-Za-z]+|(eyJ)[\w.-]+`)
)

// An address is where a node is: https://TOKEN@host:port/#ca=FINGERPRINT, as `scribe access add` prints it.
type address struct {
	// Without secrets, and without a slash at the end.
	url   *url.URL
	token string
	// SHA-256 of the CA certificate that vouches for the node, or nil.
	ca []byte
}

func parseAddress(text string) (*address, error) {
	// Errors of net/url repeat the text, which may hold a token.
	refused := func(why string) (*address, error) {
		return nil, invalid("an address is http://host[:port] or https://host[:port], found %q: %s",
			tokenAnyForm.ReplaceAllString(text, "${1}${2}…"), why)
	}
	// A line that was read from a file has an end.
	parsed, err := url.Parse(strings.TrimSpace(text))
	if err != nil || parsed.Host == "" || parsed.Scheme != "http" && parsed.Scheme != "https" {
		return refused("it is no such URL")
	}
	found := &address{url: parsed}
	if parsed.RawQuery != "" || parsed.ForceQuery {
		return refused("it has a query")
	}
	if parsed.User != nil {
		if _, hasPassword := parsed.User.Password(); hasPassword || !tokenForm.MatchString(parsed.User.Username()) {
			return refused("before the @ stands a token, `scribe_` and 38 letters and digits")
		}
		found.token = parsed.User.Username()
	}
	if parsed.Fragment != "" {
		digits, isCA := strings.CutPrefix(parsed.Fragment, "ca=")
		if found.ca, err = hex.DecodeString(digits); err != nil || !isCA || len(found.ca) != sha256.Size {
			return refused("behind the # stands the fingerprint of a CA, as ca= and 64 digits")
		}
	}
	parsed.User, parsed.Fragment, parsed.RawFragment = nil, "", ""
	parsed.Path = strings.TrimRight(parsed.Path, "/")
	return found, nil
}

// keepsSecrets reports whether a token may go there: encrypted, or to this machine.
func (a *address) keepsSecrets() bool {
	host := a.url.Hostname()
	return a.url.Scheme == "https" || host == "localhost" || net.ParseIP(host).IsLoopback()
}

// newTransport makes connections to one host. With fingerprints, no other CA counts.
func newTransport(host string, cas [][]byte, direct bool) *http.Transport {
	transport := &http.Transport{
		Proxy:              http.ProxyFromEnvironment,
		DialContext:        (&net.Dialer{Timeout: 3 * time.Second, KeepAlive: 15 * time.Second}).DialContext,
		DisableCompression: true,
		IdleConnTimeout:    60 * time.Second,
		MaxIdleConns:       16, MaxIdleConnsPerHost: 16,
	}
	if direct {
		transport.Proxy = nil
	}
	if len(cas) > 0 {
		transport.TLSClientConfig = &tls.Config{
			// The standard check would use the system's CAs. VerifyConnection takes its place.
			InsecureSkipVerify: true,
			VerifyConnection: func(state tls.ConnectionState) error {
				return verifyChain(state.PeerCertificates, host, cas)
			},
		}
	}
	return transport
}

// verifyChain checks that the certificate is for this host, and that its chain ends in a CA with one of these
// fingerprints. The node sends the CA's certificate along. The state's ServerName is empty for an IP address.
func verifyChain(chain []*x509.Certificate, host string, cas [][]byte) error {
	if len(chain) == 0 {
		return errors.New("the node sent no certificate")
	}
	options := x509.VerifyOptions{DNSName: host, Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool()}
	for _, certificate := range chain[1:] {
		sum := sha256.Sum256(certificate.Raw)
		if slices.ContainsFunc(cas, func(ca []byte) bool { return string(ca) == string(sum[:]) }) {
			options.Roots.AddCert(certificate)
		} else {
			options.Intermediates.AddCert(certificate)
		}
	}
	if _, err := chain[0].Verify(options); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
	}
	return nil
}
