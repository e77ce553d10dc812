package main

import (
	"fmt"

	api "contract/client"
)

func useNode(client *api.APIClient, minVersion int64) {
	useKeys(client.KeysAPI, minVersion)
	useLock(client, minVersion)
	decoded(client.MonitoringAPI.GetDebugStatus(ctx).Execute())
	decoded(client.ClusterAPI.ListMembers(ctx).Execute())
	decoded(client.ClusterAPI.TransferLeadership(ctx).TransferRequest(api.TransferRequest{To: api.PtrString("n1")}).Execute())
	decoded(client.MaintenanceAPI.SkipVersions(ctx).SkipRequest(api.SkipRequest{Min: minVersion}).Execute())
	decoded(client.MaintenanceAPI.GetDiskRoom(ctx).Execute())
	decoded(client.MaintenanceAPI.CompactLog(ctx).Execute())
}

func useKeys(keys *api.KeysAPIService, minVersion int64) {
	key := "tea/grün"
	set := keys.SetKey(ctx).SetRequest(api.SetRequest{Key: &key, Value: api.PtrString("hot")})
	written := decoded(set.Execute())
	read := decoded(keys.GetKey(ctx, key).Version(written.Version).Execute())
	expect(read.GetValue() == "hot" && read.Version == written.Version && read.Version >= minVersion, read)
	page := decoded(keys.ListKeys(ctx).Prefix("tea/").Execute())
	expect(len(page.Items) == 1, page)

	transaction := keys.RunTransaction(ctx).Transaction(api.Transaction{
		If:   []api.Compare{{Key: &key, Version: &read.Version}},
		Then: []api.Operation{{Put: &api.Put{Key: &key, Value: api.PtrString("cold"), Previous: api.PtrBool(true)}}},
		Else: []api.Operation{{Get: &api.Get{Prefix: api.PtrString("tea/")}}},
	})
	first := decoded(transaction.Execute())
	expect(first.Succeeded && first.Results[0].Put.Previous.GetValue() == "hot", first)
	second := decoded(transaction.Execute())
	expect(!second.Succeeded && second.Results[0].Get.Items[0].GetValue() == "cold", second)

	_, _, err := set.IfMatch(fmt.Sprint(read.Version)).Execute()
	stale := refusal[api.ConditionFailure](err)
	expect(stale.GetVersion() == first.Version, stale)
	_, _, err = keys.GetKey(ctx, key).Version(first.Version + 1).Execute()
	future := refusal[api.Error](err)
	expect(future.GetCode() == "future", future)

	expect(decoded(keys.DeleteKey(ctx, key).Execute()).Deleted, "the key was missing")
	_, _, err = keys.GetKey(ctx, key).Execute()
	refusal[api.MissingKey](err)
	decoded(keys.DeletePrefix(ctx).Prefix("tea/").Execute())
}

func useLock(client *api.APIClient, minVersion int64) {
	leases, locks := client.LeasesAPI, client.LocksAPI
	// In milliseconds, this exceeds 32 bits.
	lease := decoded(leases.GrantLease(ctx).GrantRequest(api.GrantRequest{Ttl: "30d"}).Execute()).Lease
	decoded(leases.RenewLease(ctx, lease).Execute())
	holder := decoded(locks.AcquireLock(ctx, "kettle").LockRequest(api.LockRequest{Lease: lease}).Execute())
	expect(holder.Token >= minVersion, holder)
	decoded(locks.GetLock(ctx, "kettle").Execute())
	decoded(leases.GetLease(ctx, lease).Execute())
	decoded(leases.ListLeases(ctx).Execute())
	decoded(locks.ReleaseLock(ctx, "kettle").Lease(lease).Execute())
	decoded(locks.GetLock(ctx, "kettle").Execute())
	decoded(leases.RevokeLease(ctx, lease).Execute())
}
