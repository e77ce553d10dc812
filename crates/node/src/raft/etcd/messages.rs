//! The messages of etcd's v3 API, with the field numbers and names of its public definition.

use bytes::Bytes;

use super::wire::{enumerations, messages};

enumerations! {
    SortOrder { None = "NONE", Ascend = "ASCEND", Descend = "DESCEND" }
    SortTarget { Key = "KEY", Version = "VERSION", Create = "CREATE", Mod = "MOD", Value = "VALUE" }
    CompareResult { Equal = "EQUAL", Greater = "GREATER", Less = "LESS", NotEqual = "NOT_EQUAL" }
    CompareTarget { Version = "VERSION", Create = "CREATE", Mod = "MOD", Value = "VALUE", Lease = "LEASE" }
    EventType { Put = "PUT", Delete = "DELETE" }
    FilterType { NoPut = "NOPUT", NoDelete = "NODELETE" }
    AlarmAction { Get = "GET", Activate = "ACTIVATE", Deactivate = "DEACTIVATE" }
    AlarmType { None = "NONE", NoSpace = "NOSPACE", Corrupt = "CORRUPT" }
    PermissionType { Read = "READ", Write = "WRITE", ReadWrite = "READWRITE" }
    ServingStatus { None = "UNKNOWN", Serving = "SERVING", NotServing = "NOT_SERVING", NoSuchService = "SERVICE_UNKNOWN" }
}

// Requests. The limit permits about 10,000 operations in all levels of a transaction.
messages! {
    max_memory: 4 << 20;

    RangeRequest {
        1 key: Bytes,
        2 range_end: Bytes,
        3 limit: i64,
        4 revision: i64,
        5 sort_order: SortOrder,
        6 sort_target: SortTarget,
        7 serializable: bool,
        8 keys_only: bool,
        9 count_only: bool,
        10 min_mod_revision: i64,
        11 max_mod_revision: i64,
        12 min_create_revision: i64,
        13 max_create_revision: i64,
    }
    PutRequest { 1 key: Bytes, 2 value: Bytes, 3 lease: i64, 4 prev_kv: bool, 5 ignore_value: bool, 6 ignore_lease: bool }
    DeleteRangeRequest { 1 key: Bytes, 2 range_end: Bytes, 3 prev_kv: bool }
    TxnRequest { 1 compare: Vec<Compare>, 2 success: Vec<RequestOp>, 3 failure: Vec<RequestOp> }
    Compare {
        1 result: CompareResult,
        2 target: CompareTarget,
        3 key: Bytes,
        4 version: Option<i64>,
        5 create_revision: Option<i64>,
        6 mod_revision: Option<i64>,
        7 value: Option<Bytes>,
        8 lease: Option<i64>,
        64 range_end: Bytes,
    }
    RequestOp {
        1 request_range: Option<RangeRequest>,
        2 request_put: Option<PutRequest>,
        3 request_delete_range: Option<DeleteRangeRequest>,
        4 request_txn: Option<TxnRequest>,
    }
    CompactionRequest { 1 revision: i64, 2 physical: bool }

    WatchRequest {
        1 create_request: Option<WatchCreateRequest>,
        2 cancel_request: Option<WatchCancelRequest>,
        3 progress_request: Option<WatchProgressRequest>,
    }
    WatchCreateRequest {
        1 key: Bytes,
        2 range_end: Bytes,
        3 start_revision: i64,
        4 progress_notify: bool,
        5 filters: Vec<FilterType>,
        6 prev_kv: bool,
        7 watch_id: i64,
        8 fragment: bool,
    }
    WatchCancelRequest { 1 watch_id: i64 }
    WatchProgressRequest {}

    LeaseGrantRequest { 1 ttl: i64 = "TTL", 2 id: i64 = "ID" }
    LeaseRevokeRequest { 1 id: i64 = "ID" }
    LeaseKeepAliveRequest { 1 id: i64 = "ID" }
    LeaseTimeToLiveRequest { 1 id: i64 = "ID", 2 keys: bool }

    LockRequest { 1 name: Bytes, 2 lease: i64 }
    UnlockRequest { 1 key: Bytes }
    CampaignRequest { 1 name: Bytes, 2 lease: i64, 3 value: Bytes }
    LeaderKey { 1 name: Bytes, 2 key: Bytes, 3 rev: i64, 4 lease: i64 }
    LeaderRequest { 1 name: Bytes }
    ProclaimRequest { 1 leader: Option<LeaderKey>, 2 value: Bytes }
    ResignRequest { 1 leader: Option<LeaderKey> }

    MemberListRequest { 1 linearizable: bool }
    MemberRemoveRequest { 1 id: u64 = "ID" }
    MemberAddRequest { 1 peer_urls: Vec<String> = "peerURLs", 2 is_learner: bool = "isLearner" }
    MemberUpdateRequest { 1 id: u64 = "ID", 2 peer_urls: Vec<String> = "peerURLs" }
    MemberPromoteRequest { 1 id: u64 = "ID" }
    AlarmRequest { 1 action: AlarmAction, 2 member_id: u64 = "memberID", 3 alarm: AlarmType }
    HealthRequest { 1 service: String }
    HashKvRequest { 1 revision: i64 }
    MoveLeaderRequest { 1 target_id: u64 = "targetID" }
    AuthenticateRequest { 1 name: String, 2 password: String }
    UserAddRequest { 1 name: String, 2 password: String, 3 options: Option<UserAddOptions> }
    UserAddOptions { 1 no_password: bool }
    ChangePasswordRequest { 1 name: String, 2 password: String }
    GrantRoleRequest { 1 user: String, 2 role: String }
    RevokeRoleRequest { 1 name: String, 2 role: String }
    // The request of UserGet, UserDelete and RoleAdd.
    NameRequest { 1 name: String }
    // The request of RoleGet and RoleDelete.
    RoleRequest { 1 role: String }
    GrantPermissionRequest { 1 name: String, 2 perm: Option<Permission> }
    RevokePermissionRequest { 1 role: String, 2 key: Bytes, 3 range_end: Bytes }
    Permission { 1 perm_type: PermissionType = "permType", 2 key: Bytes, 3 range_end: Bytes }
    // The request of the methods without fields.
    Empty {}
}

// Responses.
messages! {
    max_memory: usize::MAX;

    ResponseHeader { 1 cluster_id: u64, 2 member_id: u64, 3 revision: i64, 4 raft_term: u64 }
    KeyValue { 1 key: Bytes, 2 create_revision: i64, 3 mod_revision: i64, 4 version: i64, 5 value: Bytes, 6 lease: i64 }
    // A lease in etcd's database. The times are seconds, and `remaining` is 0 without a checkpoint.
    StoredLease { 1 id: i64, 2 ttl: i64, 3 remaining: i64 }
    // A user and a role in etcd's database.
    StoredUser { 1 name: Bytes, 2 password: Bytes, 3 roles: Vec<String>, 4 options: Option<UserAddOptions> }
    StoredRole { 1 name: Bytes, 2 permissions: Vec<Permission> }
    // The response of the methods without results.
    Done { 1 header: Option<ResponseHeader> }

    RangeResponse { 1 header: Option<ResponseHeader>, 2 kvs: Vec<KeyValue>, 3 more: bool, 4 count: i64 }
    PutResponse { 1 header: Option<ResponseHeader>, 2 prev_kv: Option<KeyValue> }
    DeleteRangeResponse { 1 header: Option<ResponseHeader>, 2 deleted: i64, 3 prev_kvs: Vec<KeyValue> }
    TxnResponse { 1 header: Option<ResponseHeader>, 2 succeeded: bool, 3 responses: Vec<ResponseOp> }
    ResponseOp {
        1 response_range: Option<RangeResponse>,
        2 response_put: Option<PutResponse>,
        3 response_delete_range: Option<DeleteRangeResponse>,
        4 response_txn: Option<TxnResponse>,
    }

    WatchResponse {
        1 header: Option<ResponseHeader>,
        2 watch_id: i64,
        3 created: bool,
        4 canceled: bool,
        5 compact_revision: i64,
        6 cancel_reason: String,
        7 fragment: bool,
        11 events: Vec<Event>,
    }
    Event { 1 r#type: EventType = "type", 2 kv: Option<KeyValue>, 3 prev_kv: Option<KeyValue> }

    // The response of LeaseGrant and LeaseKeepAlive.
    LeaseResponse { 1 header: Option<ResponseHeader>, 2 id: i64 = "ID", 3 ttl: i64 = "TTL" }
    LeaseTimeToLiveResponse {
        1 header: Option<ResponseHeader>,
        2 id: i64 = "ID",
        3 ttl: i64 = "TTL",
        4 granted_ttl: i64 = "grantedTTL",
        5 keys: Vec<Bytes>,
    }
    LeaseLeasesResponse { 1 header: Option<ResponseHeader>, 2 leases: Vec<LeaseStatus> }
    LeaseStatus { 1 id: i64 = "ID" }

    LockResponse { 1 header: Option<ResponseHeader>, 2 key: Bytes }
    CampaignResponse { 1 header: Option<ResponseHeader>, 2 leader: Option<LeaderKey> }
    LeaderResponse { 1 header: Option<ResponseHeader>, 2 kv: Option<KeyValue> }

    MemberAddResponse { 1 header: Option<ResponseHeader>, 2 member: Option<Member>, 3 members: Vec<Member> }
    // The response of the other methods of Cluster.
    MemberListResponse { 1 header: Option<ResponseHeader>, 2 members: Vec<Member> }
    Member {
        1 id: u64 = "ID",
        2 name: String,
        3 peer_urls: Vec<String> = "peerURLs",
        4 client_urls: Vec<String> = "clientURLs",
        5 is_learner: bool = "isLearner",
    }
    StatusResponse {
        1 header: Option<ResponseHeader>,
        2 version: String,
        3 db_size: i64 = "dbSize",
        4 leader: u64,
        5 raft_index: u64 = "raftIndex",
        6 raft_term: u64 = "raftTerm",
        7 raft_applied_index: u64 = "raftAppliedIndex",
        8 errors: Vec<String>,
        9 db_size_in_use: i64 = "dbSizeInUse",
        10 is_learner: bool = "isLearner",
    }
    AlarmResponse { 1 header: Option<ResponseHeader>, 2 alarms: Vec<AlarmMember> }
    AlarmMember { 1 member_id: u64 = "memberID", 2 alarm: AlarmType }
    HealthResponse { 1 status: ServingStatus }
    HashResponse { 1 header: Option<ResponseHeader>, 2 hash: u32 }
    HashKvResponse { 1 header: Option<ResponseHeader>, 2 hash: u32, 3 compact_revision: i64, 4 hash_revision: i64 }
    SnapshotResponse { 1 header: Option<ResponseHeader>, 2 remaining_bytes: u64, 3 blob: Bytes }
    AuthStatusResponse { 1 header: Option<ResponseHeader>, 2 enabled: bool, 3 revision: u64 = "authRevision" }
    UserListResponse { 1 header: Option<ResponseHeader>, 2 users: Vec<String> }
    // The response of UserGet and RoleList.
    RolesResponse { 1 header: Option<ResponseHeader>, 2 roles: Vec<String> }
    RoleGetResponse { 1 header: Option<ResponseHeader>, 2 perm: Vec<Permission> }
    AuthenticateResponse { 1 header: Option<ResponseHeader>, 2 token: String }
}
