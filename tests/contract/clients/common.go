// The shared part of the programs that use openapi-generator's Go clients. api.sh builds it with the file of one node.
//
// usage: PROGRAM URL MIN_VERSION
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"os"
	"reflect"
	"strconv"
	"strings"
	"time"

	api "contract/client"
)

var ctx = context.Background()

func main() {
	log.SetFlags(log.Lshortfile)
	minVersion, err := strconv.ParseInt(os.Args[2], 10, 64)
	expect(err == nil, err)
	config := api.NewConfiguration()
	config.Servers[0].URL = os.Args[1]
	config.HTTPClient = &http.Client{Timeout: 30 * time.Second}
	client := api.NewAPIClient(config)

	monitoring := client.MonitoringAPI
	decoded(monitoring.GetStatus(ctx).Execute())
	decoded(monitoring.GetLeader(ctx).Execute())
	decoded(monitoring.GetHealth(ctx).Execute())
	decoded(monitoring.GetReadiness(ctx).Execute())
	decoded(monitoring.GetLiveness(ctx).Execute())
	decoded(client.ClusterAPI.CutPeers(ctx).CutRequest(api.CutRequest{Peers: []string{}}).Execute())
	metrics := downloaded(monitoring.GetMetrics(ctx).Execute())
	expect(strings.HasSuffix(metrics, "# EOF\n"), metrics)
	useNode(client, minVersion)
}

func expect(holds bool, shown ...any) {
	if !holds {
		log.Panicln(shown...)
	}
}

func parsed(text []byte) (value any) {
	expect(json.Unmarshal(text, &value) == nil, "no JSON:", string(text))
	return value
}

// withoutNulls removes the fields that are null, which Go does not tell from absent ones.
func withoutNulls(value any) any {
	object, _ := value.(map[string]any)
	for name, field := range object {
		if withoutNulls(field) == nil {
			delete(object, name)
		}
	}
	return value
}

func expectWhole(model any, body []byte) {
	encoded, err := json.Marshal(model)
	expect(err == nil, err)
	isWhole := reflect.DeepEqual(withoutNulls(parsed(encoded)), withoutNulls(parsed(body)))
	expect(isWhole, "the client has made", string(encoded), "of", string(body))
}

// decoded returns the result of a call, which must have succeeded, and must contain the whole response.
func decoded[Model any](model Model, response *http.Response, err error) Model {
	expect(err == nil, err)
	body, err := io.ReadAll(response.Body)
	expect(err == nil, err)
	expectWhole(model, body)
	return model
}

// downloaded returns the text of a response that the client has saved in a file.
func downloaded(file *os.File, _ *http.Response, err error) string {
	expect(err == nil, err)
	defer os.Remove(file.Name())
	text, err := io.ReadAll(file)
	expect(err == nil, err)
	return string(text)
}

// refusal returns the typed body of an error response.
func refusal[Model any](err error) Model {
	var failure *api.GenericOpenAPIError
	expect(errors.As(err, &failure), "no error response:", err)
	model, isModel := failure.Model().(Model)
	expect(isModel, err, string(failure.Body()))
	expectWhole(model, failure.Body())
	return model
}
