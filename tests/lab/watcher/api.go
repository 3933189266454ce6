// Writes to the API through the endpoint, each over a new connection.

package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

const (
	configMaps    = "/api/v1/namespaces/default/configmaps"
	writeInterval = 250 * time.Millisecond
	timeout       = 2 * time.Second
)

var (
	serverLine  = regexp.MustCompile(`(?m)^ *server: (\S+)`)
	errNotFound = errors.New("404 Not Found")
)

// The files of the site are read for each request, because stories change the endpoint and the CA.
type api struct {
	site  string
	login func(site string, request *http.Request) (*tls.Config, error)
}

func (a api) writeNumbers() {
	// Writes that are in progress during a change of etcd's leader are lost and fail after 7 s.
	// Others do not wait for them.
	for number := 1; ; number++ {
		go a.writeNumber(number)
		time.Sleep(writeInterval)
	}
}

func (a api) writeNumber(number int) {
	body := fmt.Sprintf(`{"metadata": {"name": "written"}, "data": {"number": "%d"}}`, number)
	err := a.send(http.MethodPut, configMaps+"/written?fieldManager=watch", body)
	if errors.Is(err, errNotFound) {
		err = a.send(http.MethodPost, configMaps, body)
	}
	if err != nil {
		// The log of a story is all that explains a gap.
		log.Printf("write %d: %v", number, err)
		return
	}
	fmt.Println(number)
}

func (a api) createObjects() {
	for ; ; time.Sleep(writeInterval) {
		name := fmt.Sprintf("recorded-%d", time.Now().UnixMicro())
		if a.send(http.MethodPost, configMaps, fmt.Sprintf(`{"metadata": {"name": %q}}`, name)) == nil {
			fmt.Println(name)
		}
	}
}

func (a api) send(method, path, body string) error {
	server, err := serverOf(filepath.Join(a.site, "kubeconfig"))
	if err != nil {
		return err
	}
	request, err := http.NewRequest(method, server+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	config, err := a.login(a.site, request)
	if err != nil {
		return err
	}
	return succeeds(&http.Transport{TLSClientConfig: config}, request)
}

// succeeds sends a request over a new connection, and returns an error unless its status is 2xx.
func succeeds(transport *http.Transport, request *http.Request) error {
	transport.DisableKeepAlives = true
	defer transport.CloseIdleConnections()
	response, err := (&http.Client{Transport: transport, Timeout: timeout}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	switch {
	case response.StatusCode == http.StatusNotFound:
		return errNotFound
	case response.StatusCode/100 != 2:
		return errors.New(response.Status)
	}
	return nil
}

func serverOf(kubeconfig string) (string, error) {
	text, err := os.ReadFile(kubeconfig)
	if err != nil {
		return "", err
	}
	found := serverLine.FindSubmatch(text)
	if found == nil {
		return "", fmt.Errorf("%s names no server", kubeconfig)
	}
	return string(found[1]), nil
}

func asAdmin(site string, _ *http.Request) (*tls.Config, error) {
	config, err := trusting(site + "/watch/certificate-authority")
	if err != nil {
		return nil, err
	}
	pair, err := tls.LoadX509KeyPair(site+"/watch/client-certificate", site+"/watch/client-key")
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	return config, err
}

func asPod(site string, request *http.Request) (*tls.Config, error) {
	header, err := os.ReadFile(site + "/pod/header")
	if err != nil {
		return nil, err
	}
	name, value, _ := strings.Cut(string(header), ":")
	request.Header.Set(name, strings.TrimSpace(value))
	return trusting(site + "/pod/ca.crt")
}

func trusting(path string) (*tls.Config, error) {
	authorities, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authorities)
	return &tls.Config{RootCAs: roots}, nil
}
