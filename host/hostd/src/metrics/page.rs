//! Writes metrics of each kind. It must not know what they measure.

use std::fmt;

use hostd_replica::Distribution;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeGaugeValue, EncodeLabelSet, MetricEncoder, NoLabelSet,
};
use prometheus_client::metrics::MetricType;

/// A page of metrics that is being written.
pub(super) struct Page<'a>(pub(super) DescriptorEncoder<'a>);

impl Page<'_> {
    pub(super) fn seconds(&mut self, name: &str, help: &str, ns: i64) -> fmt::Result {
        self.optional_gauge(name, help, Some(seconds(ns)))
    }

    pub(super) fn gauge(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        self.optional_gauge(name, help, Some(value))
    }

    pub(super) fn counter(&mut self, name: &str, help: &str, value: u64) -> fmt::Result {
        self.optional_counter(name, help, Some(value))
    }

    /// Without a value, the gauge is described but has no sample.
    pub(super) fn optional_gauge(
        &mut self,
        name: &str,
        help: &str,
        value: Option<impl EncodeGaugeValue>,
    ) -> fmt::Result {
        let mut encoder = self
            .0
            .encode_descriptor(name, help, None, MetricType::Gauge)?;
        value.map_or(Ok(()), |value| encoder.encode_gauge(&value))
    }

    /// Without a value, the counter is described but has no sample.
    pub(super) fn optional_counter(
        &mut self,
        name: &str,
        help: &str,
        value: Option<u64>,
    ) -> fmt::Result {
        let mut encoder = self
            .0
            .encode_descriptor(name, help, None, MetricType::Counter)?;
        value.map_or(Ok(()), |value| {
            encoder.encode_counter::<NoLabelSet, _, u64>(&value, None)
        })
    }

    pub(super) fn histogram(
        &mut self,
        name: &str,
        help: &str,
        values: &Distribution,
    ) -> fmt::Result {
        let encoder = self
            .0
            .encode_descriptor(name, help, None, MetricType::Histogram)?;
        distribution(encoder, values)
    }

    pub(super) fn counters<L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        values: impl IntoIterator<Item = (L, u64)>,
    ) -> fmt::Result {
        self.family(
            name,
            help,
            MetricType::Counter,
            values,
            |mut encoder, value| encoder.encode_counter::<NoLabelSet, _, u64>(&value, None),
        )
    }

    pub(super) fn gauges<L: EncodeLabelSet>(
        &mut self,
        name: &str,
        help: &str,
        values: impl IntoIterator<Item = (L, impl EncodeGaugeValue)>,
    ) -> fmt::Result {
        self.family(
            name,
            help,
            MetricType::Gauge,
            values,
            |mut encoder, value| encoder.encode_gauge(&value),
        )
    }

    pub(super) fn family<L: EncodeLabelSet, T>(
        &mut self,
        name: &str,
        help: &str,
        kind: MetricType,
        values: impl IntoIterator<Item = (L, T)>,
        encode: impl Fn(MetricEncoder<'_>, T) -> fmt::Result,
    ) -> fmt::Result {
        let mut family = self.0.encode_descriptor(name, help, None, kind)?;
        for (labels, value) in values {
            encode(family.encode_family(&labels)?, value)?;
        }
        Ok(())
    }
}

pub(super) fn seconds(ns: i64) -> f64 {
    ns as f64 / 1e9
}

pub(super) fn distribution(mut encoder: MetricEncoder<'_>, values: &Distribution) -> fmt::Result {
    let buckets = values.buckets();
    let count = buckets.iter().map(|(_, count)| count).sum();
    encoder.encode_histogram::<NoLabelSet>(values.sum_seconds(), count, &buckets, None)
}
