"""The protobuf messages in etcd's database and WAL, as far as a replay needs them.

Texts are declared as bytes, which the format stores alike, so that no content fails to decode.
Source: the .proto files in etcd's api/, the same from 3.4 to 3.7 but for additions.
"""

from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

# Each field is number:name:type. A type with * is repeated.
SCHEMA = {
    "KeyValue": "1:key:bytes 2:create_revision:int64 3:mod_revision:int64 4:version:int64 5:value:bytes 6:lease:int64",
    "Page": "2:records:*bytes",  # of an answer to a range read, with each KeyValue left encoded
    "Lease": "1:id:int64 2:ttl:int64 3:remaining:int64",
    "AlarmMember": "1:member:uint64 2:alarm:int64",
    "UserOptions": "1:no_password:bool",
    "User": "1:name:bytes 2:password:bytes 3:roles:*bytes 4:options:UserOptions",
    "Permission": "1:kind:int64 2:key:bytes 3:range_end:bytes",
    "Role": "1:name:bytes 2:permissions:*Permission",
    "Range": "1:key:bytes 2:range_end:bytes 4:revision:int64",
    "Put": "1:key:bytes 2:value:bytes 3:lease:int64 4:prev_kv:bool 5:ignore_value:bool 6:ignore_lease:bool",
    "Delete": "1:key:bytes 2:range_end:bytes 3:prev_kv:bool",
    "Compare": "1:result:int64 2:target:int64 3:key:bytes 4:version:int64 5:create_revision:int64 "
    "6:mod_revision:int64 7:value:bytes 8:lease:int64 64:range_end:bytes",
    "Operation": "1:range:Range 2:put:Put 3:delete:Delete 4:txn:Txn",
    "Txn": "1:compares:*Compare 2:success:*Operation 3:failure:*Operation",
    "Compaction": "1:revision:int64",
    "Grant": "1:ttl:int64 2:id:int64",
    "LeaseTime": "1:id:int64 2:remaining:int64",
    "Checkpoints": "1:leases:*LeaseTime",
    "Alarm": "1:action:int64 2:member:uint64 3:alarm:int64",
    "Named": "1:name:bytes",
    "UserAdd": "1:name:bytes 2:password:bytes 3:options:UserOptions 4:hashed:bytes",
    "Password": "1:name:bytes 2:password:bytes 3:hashed:bytes",
    "UserRole": "1:name:bytes 2:role:bytes",
    "RoleGrant": "1:name:bytes 2:permission:Permission",
    "RoleRevoke": "1:name:bytes 2:key:bytes 3:range_end:bytes",
    "Attributes": "1:name:bytes 2:client_urls:*bytes",
    "MemberAttributes": "1:member:uint64 2:attributes:Attributes",
    "Downgrade": "1:enabled:bool 2:version:bytes",
    "Header": "2:user:bytes 3:auth_revision:uint64",
    "V2": "2:method:bytes 3:path:bytes 4:value:bytes",
    "ConfChange": "2:kind:int64 3:member:uint64 4:context:bytes",
    "Request": "1:id:uint64 2:v2:bytes 3:range:bytes 4:put:Put 5:delete:Delete 6:txn:Txn 7:compaction:Compaction "
    "8:lease_grant:Grant 9:lease_revoke:LeaseTime 10:alarm:Alarm 11:lease_checkpoint:Checkpoints "
    "100:header:Header 1000:auth_enable:Named 1011:auth_disable:Named 1012:authenticate:Named "
    "1013:auth_status:Named 1100:user_add:UserAdd 1101:user_delete:Named 1102:user_get:Named "
    "1103:user_password:Password 1104:user_grant:UserRole 1105:user_revoke:UserRole 1106:user_list:Named "
    "1107:role_list:Named 1200:role_add:Named 1201:role_delete:Named 1202:role_get:Named "
    "1203:role_grant:RoleGrant 1204:role_revoke:RoleRevoke 1300:cluster_version:Named "
    "1301:member_attributes:MemberAttributes 1302:downgrade:Downgrade 9900:downgrade_test:Named",
}


def message_classes() -> dict[str, Any]:
    kinds = descriptor_pb2.FieldDescriptorProto
    file = descriptor_pb2.FileDescriptorProto(
        name="stored.proto", package="stored", syntax="proto3"
    )
    for name, fields in SCHEMA.items():
        message = file.message_type.add(name=name)
        for number, field_name, kind in (each.split(":") for each in fields.split()):
            field = message.field.add(name=field_name, number=int(number))
            field.label = kinds.LABEL_REPEATED if kind[0] == "*" else kinds.LABEL_OPTIONAL
            if (kind := kind.lstrip("*")) in SCHEMA:
                field.type, field.type_name = kinds.TYPE_MESSAGE, f".stored.{kind}"
            else:
                field.type = getattr(kinds, f"TYPE_{kind.upper()}")
    described = descriptor_pool.DescriptorPool().AddSerializedFile(file.SerializeToString())
    return {
        name: message_factory.GetMessageClass(each)
        for name, each in described.message_types_by_name.items()
    }


MESSAGES = message_classes()
Parsed = Any  # an instance of one of them
