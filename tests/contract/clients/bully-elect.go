package main

import api "contract/client"

func useNode(client *api.APIClient, _ int64) {
	status := decoded(client.MonitoringAPI.GetStatus(ctx).Execute())
	expect(status.NodeId == 5_000_000_000 && status.GetLeaderId() == status.NodeId, status)

	request := api.ReplaceRequest{Id: api.ReplaceRequestId{Int64: api.PtrInt64(6_000_000_000)}}
	_, response, err := client.ClusterAPI.ReplacePeer(ctx).ReplaceRequest(request).Execute()
	refusal[api.Error](err)
	expect(response.StatusCode == 404, err)
}
