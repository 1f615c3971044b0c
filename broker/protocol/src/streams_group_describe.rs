//! The response of StreamsGroupDescribe. The generated codec lacks `AssignorName` (KIP-1357), the
//! last field of each group from version 1 on.

use bytes::BufMut;
use kafka_wire::streams_group_describe_response::DescribedGroup;
use kafka_wire_core::{ApiVersion, KafkaEncode};

use super::fields::{put_array_len, put_no_tags, put_nullable_string};
use super::{EncodeError, EncodeResponse, ResponseBody};

#[derive(Debug)]
pub struct StreamsGroupDescribeResponse {
    pub throttle_time_ms: i32,
    /// Each group, without tagged fields, and the name of its assignor.
    pub groups: Vec<(DescribedGroup, Option<&'static str>)>,
}

impl EncodeResponse for StreamsGroupDescribeResponse {
    fn encode(self, version: i16) -> Result<ResponseBody, EncodeError> {
        let mut body = ResponseBody::default();
        let to = body.fields();
        to.put_i32(self.throttle_time_ms);
        put_array_len(to, self.groups.len(), true);
        for (group, assignor) in self.groups {
            group.encode_into(to, ApiVersion::new(version))?;
            if version >= 1 {
                // The name goes before the last byte, which counts the tagged fields.
                to.truncate(to.len() - 1);
                put_nullable_string(to, assignor, true);
                put_no_tags(to, true);
            }
        }
        put_no_tags(to, true);
        Ok(body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Also fails once the generated codec has the field. This file can then be deleted.
    #[test]
    fn version_1_ends_each_group_with_the_name_of_its_assignor() {
        let encoded = |version| {
            let groups = vec![(DescribedGroup::default(), Some("sticky"))];
            let body = StreamsGroupDescribeResponse {
                throttle_time_ms: 0,
                groups,
            }
            .encode(version);
            body.expect("a valid response").fields().to_vec()
        };
        let common: &[u8] = b"\0\0\0\0\x02\0\0\0\x01\x01\0\0\0\0\0\0\0\0\xff\x01\x80\0\0\0";
        assert_eq!(encoded(0), [common, b"\0\0"].concat());
        assert_eq!(encoded(1), [common, b"\xff\0\x07sticky\0\0"].concat());
    }
}
