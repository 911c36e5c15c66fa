//! Answers the requests of the gateway's client. That client recognises repeated stamps by itself, as with Apache Kafka.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::{
    messages::{
        api_versions_response::ApiVersion,
        create_topics_response::CreatableTopicResult,
        fetch_response::*,
        list_offsets_response::*,
        metadata_response::*,
        produce_response::{PartitionProduceResponse, TopicProduceResponse},
        *,
    },
    protocol::{Decodable, Encodable, HeaderVersion, Request},
};
use tidemark_client::{
    KafkaError,
    wire::{
        append::{ConditionalAppendRequest, ConditionalAppendResponse},
        edge::AlterNamespaceRequest,
        mirror,
    },
};
use tidemark_record::{BatchHeader, batch};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    time::timeout,
};

use super::{FakeBroker, State, broker::view};

/// The key and the last version of Kafka's requests.
const VERSIONS: [(i16, i16); 8] = [(0, 12), (1, 12), (2, 7), (3, 12), (18, 4), (19, 7), (22, 4), (60, 1)];
const OWN_VERSIONS: [(i16, i16, i16); 2] = [(ConditionalAppendRequest::KEY, 0, 0), (AlterNamespaceRequest::KEY, 0, 0)];

/// A request whose type is not known yet.
struct Frame(Bytes);

impl Frame {
    fn version(&self) -> i16 {
        i16::from_be_bytes([self.0[2], self.0[3]])
    }

    fn request<R: Request>(&self) -> R {
        let mut rest = self.0.clone();
        RequestHeader::decode(&mut rest, R::header_version(self.version())).unwrap();
        R::decode(&mut rest, self.version()).unwrap()
    }

    fn answer<R: Request>(&self, handle: impl FnOnce(R) -> R::Response) -> BytesMut {
        let mut out = BytesMut::from(&self.0[4..8]);
        out.put_bytes(0, usize::from(R::Response::header_version(self.version()) > 0));
        handle(self.request()).encode(&mut out, self.version()).unwrap();
        out
    }
}

impl FakeBroker {
    pub(super) async fn serve(self: Arc<Self>, mut stream: DuplexStream) -> std::io::Result<()> {
        loop {
            let mut frame = vec![0; stream.read_u32().await? as usize];
            stream.read_exact(&mut frame).await?;
            let response = self.respond(Frame(frame.into())).await;
            stream.write_u32(response.len() as u32).await?;
            stream.write_all(&response).await?;
        }
    }

    pub(super) async fn until(&self, holds: impl Fn(&State) -> bool) {
        drop(self.events.subscribe().wait_for(|()| holds(&self.peek())).await);
    }

    async fn respond(&self, frame: Frame) -> BytesMut {
        match i16::from_be_bytes([frame.0[0], frame.0[1]]) {
            ApiVersionsRequest::KEY => frame.answer(|_: ApiVersionsRequest| {
                let one = |(key, last)| ApiVersion::default().with_api_key(key).with_max_version(last);
                ApiVersionsResponse::default().with_api_keys(VERSIONS.map(one).into())
            }),
            DescribeClusterRequest::KEY => frame.answer(|_: DescribeClusterRequest| {
                DescribeClusterResponse::default()
                    .with_unknown_tagged_field(mirror::TAG, mirror::encode(&OWN_VERSIONS).into())
            }),
            InitProducerIdRequest::KEY => {
                frame.answer(|_: InitProducerIdRequest| InitProducerIdResponse::default().with_producer_id(1.into()))
            }
            CreateTopicsRequest::KEY => frame.answer(|request: CreateTopicsRequest| {
                request.topics.iter().for_each(|topic| self.create(&topic.name));
                let created =
                    request.topics.into_iter().map(|topic| CreatableTopicResult::default().with_name(topic.name));
                CreateTopicsResponse::default().with_topics(created.collect())
            }),
            AlterNamespaceRequest::KEY => frame.answer(|_: AlterNamespaceRequest| Default::default()),
            MetadataRequest::KEY => frame.answer(|request| self.peek().metadata(request)),
            ListOffsetsRequest::KEY => frame.answer(|request| self.peek().list_offsets(request)),
            ConditionalAppendRequest::KEY => frame.answer(|request| self.state().append_if_ends(&request)),
            ProduceRequest::KEY => {
                self.until(|state| !state.holds_commits).await;
                frame.answer(|request| self.state().produce(request))
            }
            FetchRequest::KEY => {
                let FetchRequest { topics, max_wait_ms, .. } = frame.request();
                let has_news = |state: &State| {
                    topics.iter().any(|one| state.offsets(&one.topic).end != one.partitions[0].fetch_offset)
                };
                if max_wait_ms > 0 {
                    let _ = timeout(Duration::from_millis(max_wait_ms as u64), self.until(has_news)).await;
                }
                frame.answer(|request| self.peek().fetch(request))
            }
            other => panic!("the fake does not serve request {other}"),
        }
    }
}

impl State {
    fn offsets(&self, topic: &str) -> Range<i64> {
        let log = &self.logs[topic];
        log.first().map_or(0, |(first, _)| first.base_offset)..log.last().map_or(0, |(last, _)| last.next_offset())
    }

    fn append(&mut self, topic: &str, bytes: &[u8]) -> i64 {
        let offset = self.offsets(topic).end;
        let stored = [&batch::patched_prefix(bytes, offset, -1), &bytes[batch::PATCHED_LEN..]].concat();
        self.logs.get_mut(topic).unwrap().push((BatchHeader::parse(&stored).unwrap(), stored.into()));
        offset
    }

    fn append_if_ends(&mut self, request: &ConditionalAppendRequest) -> ConditionalAppendResponse {
        let fits = self.offsets(&request.topic).end == request.expected_end;
        let appended = fits.then(|| self.append(&request.topic, &request.records));
        let error_code = appended.map_or(KafkaError::OFFSET_OUT_OF_RANGE, |_| 0);
        ConditionalAppendResponse { error_code, end_offset: self.offsets(&request.topic).end, ..Default::default() }
    }

    fn produce(&mut self, request: ProduceRequest) -> ProduceResponse {
        let topics = request.topic_data.into_iter().map(|topic| {
            let mut result = PartitionProduceResponse::default().with_error_code(self.produce_error);
            if self.produce_error == 0 {
                result.base_offset = self.append(&topic.name, topic.partition_data[0].records.as_ref().unwrap());
            }
            TopicProduceResponse::default().with_name(topic.name).with_partition_responses(vec![result])
        });
        ProduceResponse::default().with_responses(topics.collect())
    }

    fn metadata(&self, request: MetadataRequest) -> MetadataResponse {
        let topics = request.topics.into_iter().flatten().filter_map(|topic| topic.name).map(|name| {
            let (topic, only) = (MetadataResponseTopic::default(), MetadataResponsePartition::default());
            match self.logs.contains_key(name.as_str()) {
                true => topic.with_topic_id(view(&name).id).with_partitions(vec![only.with_leader_id(1.into())]),
                false => topic.with_error_code(KafkaError::UNKNOWN_TOPIC_OR_PARTITION),
            }
            .with_name(Some(name))
        });
        let own = MetadataResponseBroker::default().with_node_id(1.into()).with_host("fake".into()).with_port(1);
        MetadataResponse::default().with_brokers(vec![own]).with_controller_id(1.into()).with_topics(topics.collect())
    }

    /// Every time stands for the start of the log.
    fn list_offsets(&self, request: ListOffsetsRequest) -> ListOffsetsResponse {
        let topics =
            request.topics.into_iter().map(|topic| {
                let Range { start, end } = self.offsets(&topic.name);
                let only = ListOffsetsPartitionResponse::default()
                    .with_offset(if topic.partitions[0].timestamp == -1 { end } else { start });
                ListOffsetsTopicResponse::default().with_name(topic.name).with_partitions(vec![only])
            });
        ListOffsetsResponse::default().with_topics(topics.collect())
    }

    fn fetch(&self, request: FetchRequest) -> FetchResponse {
        let topics = request.topics.into_iter().map(|wanted| {
            let (Range { start, end }, from) = (self.offsets(&wanted.topic), wanted.partitions[0].fetch_offset);
            let later = self.logs[wanted.topic.as_str()].iter().filter(|(header, _)| header.next_offset() > from);
            let only = PartitionData::default()
                .with_error_code(if (start..=end).contains(&from) { 0 } else { KafkaError::OFFSET_OUT_OF_RANGE })
                .with_log_start_offset(start)
                .with_high_watermark(end)
                .with_records(Some(later.flat_map(|(_, bytes)| bytes.iter().copied()).collect()));
            FetchableTopicResponse::default().with_topic(wanted.topic).with_partitions(vec![only])
        });
        FetchResponse::default().with_responses(topics.collect())
    }
}
