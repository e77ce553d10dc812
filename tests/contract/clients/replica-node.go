package main

import (
	"reflect"

	api "contract/client"
)

func useNode(client *api.APIClient, minVersion int64) {
	keys := client.KeysAPI
	for _, value := range parsed([]byte(`[{"a": [1, null]}, {}, [1, "b"], [], "text", "", 7, 0.1, true, false, null]`)).([]any) {
		written := decoded(keys.SetKey(ctx, "tea/grün").Body(value).Execute())
		read := decoded(keys.GetKey(ctx, "tea/grün").After(written.Offset).Execute())
		expect(reflect.DeepEqual(read.Value, value), read.Value, "is not", value)
	}
	_, _, err := keys.SetKey(ctx, "tea/grün").Body(1).IfNoneMatch("*").Execute()
	exists := refusal[api.Error](err)
	expect(exists.GetVersion() >= minVersion, exists)
	dump := downloaded(keys.DumpKeys(ctx).Prefix("tea/").Execute())
	expect(dump == `{"key":"tea/grün","value":null}`+"\n", dump)
	decoded(keys.DeleteKey(ctx, "tea/grün").Execute())

	rejected := decoded(keys.ListRejectedWrites(ctx).Execute())
	expect(len(rejected.Writes) == 1 && rejected.Writes[0].RejectedWrite != nil, rejected)
	decoded(client.ClusterAPI.VerifyCopies(ctx).Execute())
	decoded(client.ClusterAPI.Promote(ctx).PromoteRequest(api.PromoteRequest{}).Execute())
}
