//! Rounds with ALTER PIPE … RELOAD.

use super::Generator;
use crate::model::operations::{Op, Opt, Reloading, Request};

impl Generator {
    /// The first pipe drops a row of each file, and keeps the files. Its successor brings those rows back.
    pub(super) fn correct_transform(&mut self) -> Vec<Op> {
        let mut options = self.pipe_options();
        options.retain(|option| {
            !matches!(
                option,
                Opt::Purge | Opt::Archive | Opt::Marker | Opt::Pattern | Opt::FirstDay | Opt::RowFilter
            )
        });
        let mut ops = vec![Op::CreatePipe([options.clone(), vec![Opt::RowFilter]].concat())];
        ops.extend(self.with_deliveries(Op::Poll));
        ops.extend([Op::CreatePipe(options), Op::Reload(Reloading::DryRun), Op::Reload(Reloading::All)]);
        ops
    }

    /// With the pipe and the rows that the history has left.
    pub(super) fn disturbed_reload(&mut self) -> Vec<Op> {
        let mut ops = if self.has_pipe { Vec::new() } else { vec![self.pipe()] };
        let reload = Op::Reload(self.pick(&[Reloading::All, Reloading::All, Reloading::Pattern]));
        if self.chance(0.4) {
            let request = self.pick(&[Request::Read, Request::Write, Request::Commit]);
            ops.push(Op::During(request, reload.into(), self.interruption()));
        } else {
            ops.extend(self.disturbed(reload));
        }
        ops
    }
}
